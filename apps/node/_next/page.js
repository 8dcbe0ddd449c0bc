import { db } from "./database.js";

/** Rendered during the build. */
export default function Page() {
  const polls = db.prepare("SELECT * FROM poll").all();
  return (
    <ul>
      {polls.map(({ id, question }) => (
        <li key={id}>{question}</li>
      ))}
    </ul>
  );
}
