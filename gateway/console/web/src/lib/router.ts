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
  return parse(hash);
}

function parse(hash: string) {
  const [path, query] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  return { path: path.split("/"), query: new URLSearchParams(query) };
}

export const currentQuery = () => parse(location.hash).query;

/** Changes parameters of the address without a step in the browser's history. An empty value removes its parameter. */
export function replaceQuery(changes: Record<string, string | string[]>) {
  const { path, query } = parse(location.hash);
  for (const [name, values] of Object.entries(changes)) {
    query.delete(name);
    for (const value of [values].flat()) if (value) query.append(name, value);
  }
  location.replace(`#/${path.join("/")}${query.size > 0 ? `?${query}` : ""}`);
  dispatchEvent(new Event("hashchange")); // the browser's own event can come after the next key
}

/** A stream opens on its records. */
export const firstTab = "tail";

export function streamHref(stream: string, tab = firstTab, query?: Record<string, string> | string[][]) {
  const search = new URLSearchParams(query).toString();
  return `#/streams/${encodeURIComponent(stream)}/${tab}${search && `?${search}`}`;
}
