import type { ComponentType } from "preact";
import { ChannelsPage } from "./channels/Channels";
import { ClusterPage } from "./cluster/ClusterPage";
import { Consumers, ConsumersPage } from "./consumers/Consumers";
import { MappingsPage } from "./consumers/Mappings";
import { StreamMap } from "./map/StreamMap";
import { Settings } from "./manage/Settings";
import { OverviewPage } from "./overview/OverviewPage";
import { QueuesPage } from "./queues/Queues";
import { SearchView } from "./search/SearchView";
import { StreamList } from "./streams/StreamList";
import { Metrics } from "./traffic/Metrics";
import { TailView } from "./tail/TailView";

export interface Route<Props> {
  path: string;
  title: string;
  view: ComponentType<Props>;
}

/** The pages at #/PATH. */
export const pages: Route<{}>[] = [
  { path: "", title: "Streams", view: StreamList },
  { path: "overview", title: "Overview", view: OverviewPage },
  { path: "consumers", title: "Consumers", view: ConsumersPage },
  { path: "mappings", title: "Mappings", view: MappingsPage },
  { path: "queues", title: "Queues", view: QueuesPage },
  { path: "channels", title: "Channels", view: ChannelsPage },
  { path: "cluster", title: "Cluster", view: ClusterPage },
];

/** The tabs at #/streams/NAME/PATH. */
export const streamTabs: Route<{ stream: string }>[] = [
  { path: "tail", title: "Live tail", view: TailView },
  { path: "search", title: "Search", view: SearchView },
  { path: "map", title: "Map", view: StreamMap },
  { path: "metrics", title: "Metrics", view: Metrics },
  { path: "consumers", title: "Consumers", view: Consumers },
  { path: "settings", title: "Settings", view: Settings },
];
