import { PageHeader } from "../ui";

export function StreamList() {
  return <PageHeader title="Streams" />;
}
