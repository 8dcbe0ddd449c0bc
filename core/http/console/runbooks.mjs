// Renders docs/runbooks as one page of the console, which must work without other sites.

import { readdirSync, readFileSync } from "node:fs";
import { basename, posix } from "node:path";
import { Marked } from "marked";

const FOLDER = "../../../docs/runbooks";

const markdown = new Marked({
  renderer: {
    // A link to another runbook leads to its section. Other pages are only named.
    link({ href, tokens }) {
      const text = this.parser.parseInline(tokens);
      const runbook = href.match(/^([\w-]+)\.md/)?.[1];
      if (runbook) return `<a href="#${runbook}">${text}</a>`;
      if (href.startsWith("../")) return `${text} (<code>${posix.join("docs/x", href)}</code>)`;
      return href.startsWith("#") ? text : false;
    },
    // Comments hold the setup of the documentation's tests.
    html: () => "",
  },
});

export function runbooks() {
  const sections = readdirSync(FOLDER)
    .sort()
    .map((file) => {
      const text = readFileSync(`${FOLDER}/${file}`, "utf8");
      return `<section id="${basename(file, ".md")}">${markdown.parse(text)}</section>`;
    });
  const page = readFileSync("src/runbooks.html", "utf8").replace("<!-- sections -->", () =>
    sections.join("\n"),
  );
  return { path: "runbooks.html", contents: Buffer.from(page) };
}
