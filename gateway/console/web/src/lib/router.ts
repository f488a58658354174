import { useEffect, useState } from "preact/hooks";

/** Returns the parts of an address such as #/streams/orders/map?shard=3. */
export function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [path, query] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  return { path: path.split("/"), query: new URLSearchParams(query) };
}

/** A stream opens on its records. */
export const firstTab = "tail";

export function streamHref(stream: string, tab = firstTab, query?: Record<string, string>) {
  const search = new URLSearchParams(query).toString();
  return `#/streams/${encodeURIComponent(stream)}/${tab}${search && `?${search}`}`;
}
