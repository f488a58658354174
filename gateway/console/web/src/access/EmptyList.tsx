import { Card, Empty, type Parent } from "../ui";
import { useSession } from "./session";

/** Replaces a list without entries. The server omits what a restricted key may not see, so such a list proves nothing. */
export function EmptyList({
  noun,
  title = `No ${noun} yet`,
  children,
}: Parent & { noun: string; title?: string }) {
  const { unrestricted } = useSession();
  return (
    <Card>
      <Empty title={unrestricted ? title : `No ${noun} that your access key may see`}>{children}</Empty>
    </Card>
  );
}
