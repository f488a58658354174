import { useEffect, useRef, useState } from "preact/hooks";
import { api } from "./api";
import { usePoll } from "./hooks";

const pageSize = 20;

/** Polls one page of a list that the server pages. The old rows stay until new rows arrive, and so does the focus. */
export function usePagedPoll<T extends { total: number }>(path: string, query: Record<string, string>) {
  const filter = new URLSearchParams(query).toString();
  const [wanted, setWanted] = useState({ filter, page: 0 });
  const poll = usePoll<T>(path, 1500, (_, signal) => api(address.current, { signal }));
  const total = poll.data?.total ?? 0;
  const lastPage = Math.max(0, Math.ceil(total / pageSize) - 1);
  const page = wanted.filter === filter ? Math.min(wanted.page, lastPage) : 0;
  const nextAddress: string = `${path}?${filter}&offset=${page * pageSize}&limit=${pageSize}`;
  const address = useRef(nextAddress);
  useEffect(() => {
    if (address.current === nextAddress) return;
    address.current = nextAddress;
    poll.refresh();
  }, [nextAddress]);
  return { poll, pager: { page, pageSize, total, onPage: (page: number) => setWanted({ filter, page }) } };
}
