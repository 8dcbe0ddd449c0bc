import type { ComponentChildren } from "preact";
import { ApiError, currentDatabase } from "../api/http";
import type { StreamState } from "../api/stream";
import type { Member, Permission } from "../api/types";
import { link } from "../route";

export type Tone = "good" | "warn" | "bad" | "neutral";

export interface Titled {
  title: string;
  children?: ComponentChildren;
}

export function Card({
  title,
  caption,
  actions,
  children,
}: Titled & { caption?: string; actions?: ComponentChildren }) {
  return (
    <section class="card" aria-label={title}>
      <header class="row">
        <h2>{title}</h2>
        {caption && <code class="caption muted">{caption}</code>}
        <div class="row end">{actions}</div>
      </header>
      {children}
    </section>
  );
}

export function Stat({
  title,
  value,
  tone,
  children,
}: Titled & { tone?: Tone; value: ComponentChildren }) {
  return (
    <div class={`stat ${tone ?? ""}`} role="group" aria-label={title}>
      <span class="muted">{title}</span>
      <strong>{value}</strong>
      <span class="muted">{children}</span>
    </div>
  );
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function StreamBadge({ open, error }: StreamState) {
  if (error) return <Badge tone="bad">Failed</Badge>;
  return open ? <Badge tone="good">Live</Badge> : <Badge tone="warn">Connecting</Badge>;
}

export function Notice({ tone, title, children }: Titled & { tone: Tone }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <strong>{title}</strong>
      <div>{children}</div>
    </div>
  );
}

/** A link to the console's copy of a runbook. `name` is that of its file, without the extension. */
export function Runbook({ name }: { name: string }) {
  return (
    <a href={`runbooks.html#${name}`} target="_blank">
      Open the runbook
    </a>
  );
}

export function ErrorNotice({ error }: { error?: Error }) {
  if (!error) return null;
  return (
    <Notice tone="bad" title={error.message}>
      {error instanceof ApiError && error.code && <code>{error.code}</code>}
    </Notice>
  );
}

export function Empty({ title, children }: Titled) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      <p class="muted">{children}</p>
    </div>
  );
}

export function NeedsPermission({ name }: { name: Permission }) {
  return (
    <Empty title="Not permitted">
      This needs the <code>{name}</code> permission.
    </Empty>
  );
}

/** A member's ID, with a link to its console if it has one. */
export function ConsoleLink({ member: { node_id, http_url } }: { member: Member }) {
  const route = (currentDatabase() ?? "main") === "main" ? "" : link("");
  return http_url?.match(/^https?:/) ? (
    <a href={`${http_url}/console/${route}`}>{node_id}</a>
  ) : (
    <>{node_id}</>
  );
}

/** An area that can also be scrolled with the keyboard. */
export function Scroll({ title, children }: Titled) {
  return (
    <div class="scroll" role="group" aria-label={title} tabIndex={0}>
      {children}
    </div>
  );
}

/** On a phone, the cells of a row wrap, and each shows its `data-label` instead of a heading. */
export function Table({ title, headings, children }: Titled & { headings: string[] }) {
  return (
    <Scroll title={title}>
      <table class="records">
        <thead>
          <tr>
            {headings.map((heading) => (
              <th>{heading || <span class="visually-hidden">Actions</span>}</th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </Scroll>
  );
}
