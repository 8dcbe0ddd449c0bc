import { useNode } from "../node";
import type { PageProps } from "../route";
import { Card, NeedsPermission } from "../ui/basics";
import { Automatic } from "./Automatic";
import { Download } from "./Download";
import { Restore } from "./Restore";

export function BackupsPage({ databases: { current } }: PageProps) {
  const { can } = useNode();
  return (
    <>
      <Card title="Automatic backups">
        {can("status") ? <Automatic /> : <NeedsPermission name="status" />}
      </Card>
      <div class="columns">
        <Card title="Download">
          {can("backup") ? <Download database={current} /> : <NeedsPermission name="backup" />}
        </Card>
        <Card title="Restore">
          {can("load") ? <Restore database={current} /> : <NeedsPermission name="load" />}
        </Card>
      </div>
    </>
  );
}
