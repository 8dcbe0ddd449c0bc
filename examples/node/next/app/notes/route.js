import { sql } from "quorumlite";
import { database } from "../database.js";

export async function GET() {
  const node = await database();
  return Response.json(await node.query("SELECT * FROM note ORDER BY id DESC LIMIT 100"));
}

export async function POST(request) {
  const { text } = await request.json();
  if (typeof text !== "string") return Response.json({ error: "give a text" }, { status: 400 });
  const node = await database();
  const { rows } = await node.execute(sql`INSERT INTO note(text) VALUES (${text}) RETURNING *`);
  return Response.json(rows[0], { status: 201 });
}
