import { request } from "../api/http";
import type { Member, Status } from "../api/types";
import { duration, plural } from "../format";
import { useNode } from "../node";
import { Badge, Card, ConsoleLink, Table } from "../ui/basics";
import { ConfirmButton } from "../ui/Dialog";

const HEADINGS = ["Node", "Role", "State", "Lag", "Round trip", "Address", "Version", ""];

/** Only the leader knows the lag. Other nodes estimate it from the indexes of their last poll. */
function lag(member: Member, status: Status): string {
  const leader = status.members.find(({ node_id }) => node_id === status.leader_id);
  // A new leader reports the whole log as the lag of a member that it has never reached.
  if (!leader || member === leader || member.reachable === false) return "–";
  if (member.lag !== null) return plural(member.lag, "entry", "entries");
  const newest = member.node_id === status.node_id ? status.commit_index : leader?.applied_index;
  if (newest == null || member.applied_index === null) return "–";
  return `≈ ${plural(Math.max(0, newest - member.applied_index), "entry", "entries")}`;
}

export function Members({ status }: { status: Status }) {
  return (
    <Card
      title="Members"
      actions={
        <code class="muted" title={status.cluster_id}>
          cluster {status.cluster_id.slice(0, 8)}
        </code>
      }
    >
      <Table title="Members" headings={HEADINGS}>
        {status.members.map((member) => {
          const leads = member.node_id === status.leader_id;
          return (
            <tr key={member.node_id}>
              <th scope="row">
                {member.node_id === status.node_id ? (
                  <>
                    {member.node_id} <span class="muted">this node</span>
                  </>
                ) : (
                  <ConsoleLink member={member} />
                )}
              </th>
              <td>
                {leads ? <strong>leader</strong> : member.role}{" "}
                {member.application === "active" && (
                  <Badge tone="good">Application runs here</Badge>
                )}
                {member.application === "standby" && <Badge tone="neutral">Standby</Badge>}{" "}
                {member.has_read_lease && <Badge tone="neutral">Read lease</Badge>}
              </td>
              <td>
                {member.reachable === null ? (
                  <Badge tone="neutral">Unknown</Badge>
                ) : member.problem ? (
                  <Badge tone="warn">Slow</Badge>
                ) : member.reachable ? (
                  <Badge tone="good">Online</Badge>
                ) : (
                  <Badge tone="bad">Unreachable</Badge>
                )}
              </td>
              <td data-label="Lag">{lag(member, status)}</td>

              <td data-label="Round trip">
                {member.round_trip_us ? duration(member.round_trip_us / 1000) : "–"}
              </td>
              <td>
                <code>{member.address || "standalone"}</code>
              </td>
              <td class="muted" data-label="Version">
                {member.version ?? "–"}
              </td>
              <td class="actions">
                {status.members.length > 1 && <Actions member={member} leads={leads} />}
              </td>
            </tr>
          );
        })}
      </Table>
    </Card>
  );
}

function Actions({
  member: { node_id: id, role, reachable },
  leads,
}: {
  member: Member;
  leads: boolean;
}) {
  const { can } = useNode();
  const path = `/api/members/${encodeURIComponent(id)}`;
  return (
    <>
      {can("leader-ops") && role === "voter" && !leads && reachable !== false && (
        <ConfirmButton
          key="transfer"
          verb="Make leader"
          title={`Transfer leadership to ${id}?`}
          onSubmit={() => request("POST", "/leader", { body: { id } })}
        >
          Writes pause briefly while the leader changes.
        </ConfirmButton>
      )}
      {can("all") && role === "learner" && (
        <ConfirmButton
          key="promote"
          verb="Promote"
          title={`Promote ${id} to a voter?`}
          onSubmit={() => request("POST", `${path}/promote`)}
        >
          Once it has caught up, it counts towards the majority that every write needs.
        </ConfirmButton>
      )}
      {can("all") && role === "voter" && (
        <ConfirmButton
          key="demote"
          verb="Demote"
          title={`Demote ${id} to a learner?`}
          onSubmit={() => request("POST", `${path}/demote`)}
        >
          It keeps its copy but no longer votes, so the cluster may tolerate fewer failures.
        </ConfirmButton>
      )}
      {can("remove") && (
        <ConfirmButton
          key="remove"
          verb="Remove"
          danger
          title={`Remove ${id} from the cluster?`}
          onSubmit={() => request("DELETE", "/remove", { body: { id } })}
        >
          It stops receiving writes until it joins again. Its data directory is not deleted.
        </ConfirmButton>
      )}
    </>
  );
}
