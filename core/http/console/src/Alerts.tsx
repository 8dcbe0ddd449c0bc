import { ApiError, isUnauthorized } from "./api/http";
import { alarms, quorum } from "./cluster/health";
import { time } from "./format";
import type { NodeState } from "./node";
import { ConsoleLink, Notice, Runbook } from "./ui/basics";

/** Conditions of the node and its cluster that every page shows. */
export function Alerts({ node, error }: { node?: NodeState; error?: Error }) {
  const status = node?.overview?.status;
  if (isUnauthorized(error)) {
    return (
      <Notice tone="bad" title="You are not signed in">
        Reload the page to sign in. If you ran <code>quorumlite console</code>, open the whole
        address that it printed.
      </Notice>
    );
  }
  if (error) {
    const others =
      status?.members.filter((member) => member.http_url && member.node_id !== status.node_id) ??
      [];
    return (
      <Notice tone="bad" title="This node is not responding">
        {error instanceof ApiError && <p>{error.message}</p>}
        {node && `The page shows its state at ${time(node.seenAt)}. `}The console keeps trying to
        reconnect.
        {others.length > 0 && (
          <p class="row">
            Other members:{" "}
            {others.map((member) => (
              <ConsoleLink member={member} />
            ))}
          </p>
        )}
      </Notice>
    );
  }
  const lost = status && quorum(status).spare < 0;
  return (
    <>
      {node && !node.session.serving && (
        <Notice
          tone="bad"
          title={lost ? "This node cannot reach a majority" : "This node cannot accept writes"}
        >
          <p>
            Writes fail for now. The Data page and the read level “none” use this node’s copy, which
            may be out of date.
          </p>
          <p class="sentence">
            {status ? status.not_serving : "The cluster may have lost its leader or its majority."}
          </p>
          <Runbook name={lost ? "lost-quorum" : "README"} />
        </Notice>
      )}
      {status &&
        alarms(status).map(([tone, title, runbook, details]) => (
          <Notice key={title} tone={tone} title={title}>
            <p>{details}</p>
            <Runbook name={runbook} />
          </Notice>
        ))}
    </>
  );
}
