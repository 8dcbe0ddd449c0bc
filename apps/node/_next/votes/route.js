import Database from "better-sqlite3";
import { db } from "../database.js";

const vote = db.transaction((ballot) => {
  db.prepare("UPDATE poll SET votes = votes + 1 WHERE id = :poll").run(ballot);
  db.prepare("INSERT INTO vote VALUES (:poll, :voter)").run(ballot);
});

export function GET() {
  return Response.json(db.prepare("SELECT * FROM poll").all());
}

export async function POST(request) {
  try {
    vote(await request.json());
    return new Response(null, { status: 201 });
  } catch (error) {
    if (!(error instanceof Database.SqliteError) || error.code !== "SQLITE_CONSTRAINT_UNIQUE")
      throw error;
    return new Response(null, { status: 409 });
  }
}
