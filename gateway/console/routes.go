package console

import "shardstream/gateway/delivery/mirrors"

// routes returns the API, except for kinesis/OPERATION and mappings/ID. docs/reference/http-api.md describes each route.
func (s *Console) routes() []route {
	return []route{
		// Access
		{pattern: "GET session", name: "GetSession", serve: s.getSession, needs: anyKey},
		{pattern: "POST session", name: "SignIn", serve: signIn, needs: anyKey},
		{pattern: "DELETE session", name: "SignOut", serve: signOut, needs: anyKey},
		{pattern: "GET streams/{stream}/access", name: "ExplainAccess", serve: explainAccess, needs: anyKey},

		// Stream map
		{pattern: "GET streams", name: "ListStreams", serve: listStreams, needs: toSeeStreams},
		{pattern: "GET streams/{stream}", name: "GetStreamMap", serve: getStreamMap, needs: toSeeShards},
		{pattern: "GET stream-sizes", name: "ListStreamSizes", serve: s.listStreamSizes, needs: toSeeStreams},
		{pattern: "POST streams/{stream}/deletion-preview", name: "PreviewDeletion", serve: withBody(s.previewDeletion), needs: toSeeShards, readOnly: true},
		{pattern: "GET keep-deleted", name: "GetKeepDeleted", serve: s.getKeepDeleted, needs: anyKey},
		{pattern: "PUT streams/{stream}/protection", name: "SetProtection", serve: withBody(s.setProtection), needs: operator},
		{pattern: "PUT streams/{stream}/compression", name: "SetCompression", serve: withBody(setCompression), needs: operator},
		{pattern: "PUT streams/{stream}/fence", name: "SetFence", serve: withBody(setFence), needs: operator},
		{pattern: "PUT fence", name: "SetAllFences", serve: withBody(setFence), needs: operator},
		{pattern: "POST streams/{stream}/trim", name: "TrimStream", serve: trimStream, needs: toDelete},
		{pattern: "PUT streams/{stream}/max-size", name: "SetMaxSize", serve: setMaxSize, needs: toLimitSize},
		{pattern: "PUT streams/{stream}/increase-retention", name: "IncreaseRetention", serve: withBody(increaseRetention), needs: toKeepLonger},
		{pattern: "PUT streams/{stream}/decrease-retention", name: "DecreaseRetention", serve: withBody(decreaseRetention), needs: toKeepShorter},

		// Live tail
		{pattern: "POST streams/{stream}/tail", name: "Tail", serve: withBody(s.pollTail), needs: toRead, readOnly: true},
		{pattern: "GET streams/{stream}/keys", name: "SampleKeys", serve: s.sampleKeys, needs: toRead},

		// Search
		{pattern: "POST streams/{stream}/search", name: "Search", serve: withBody(s.search), needs: toRead, readOnly: true, waits: true},

		// Throughput and latency
		{pattern: "GET load", name: "GetLoad", serve: s.getLoad, needs: toSeeStreams},
		{pattern: "GET streams/{stream}/load", name: "GetStreamLoad", serve: s.getStreamLoad, needs: toSeeTraffic},
		{pattern: "GET overview", name: "GetOverview", serve: s.getOverview, needs: toSeeStreams},
		{pattern: "GET usage", name: "GetUsage", serve: getUsage, needs: operator},
		{pattern: "GET traffic", name: "GetTraffic", serve: s.getTraffic, needs: operator},
		{pattern: "GET streams/{stream}/traffic", name: "GetStreamTraffic", serve: s.getStreamTraffic, needs: toSeeTraffic},

		// Consumers
		{pattern: "GET consumers", name: "ListConsumers", serve: s.listConsumers, needs: toSeeConsumers},
		{pattern: "GET consumers/shards", name: "ListConsumerShards", serve: s.listConsumerShards, needs: toSeeConsumers},
		{pattern: "POST consumers/rewind", name: "RewindConsumer", serve: s.rewindConsumer, needs: toRewind},
		{pattern: "POST consumers/skip", name: "SkipBatch", serve: withBody(s.skipBatch), needs: toSkip},
		{pattern: "GET consumers/batch", name: "GetBatch", serve: s.getBatch, needs: toSeeBatch},

		// Mirrors
		{pattern: "GET streams/{stream}/inventory", name: "GetInventory", serve: s.getInventory, needs: toSeeMirror},
		{pattern: "GET mirrors", name: "ListMirrors", serve: listMirrors, needs: toSeeStreams},
		{pattern: "GET streams/{stream}/mirror", name: "GetMirror", serve: getMirror, needs: toSeeMirror},
		{pattern: "GET streams/{stream}/mirror/source", name: "CheckMirrorSource", serve: s.checkMirrorSource, needs: toSeeMirror},
		{pattern: "POST streams/{stream}/mirror", name: "CreateMirror", serve: withRoles(s, mirrors.Create), needs: toCreateMirror},
		{pattern: "POST streams/{stream}/mirror/update", name: "UpdateMirror", serve: withRoles(s, mirrors.Update), needs: toCreateMirror},
		{pattern: "POST streams/{stream}/mirror/exempt", name: "ExemptMirror", serve: withBody(mirrors.Exempt), needs: toExemptMirror},
		{pattern: "POST streams/{stream}/mirror/settings", name: "GetMirrorSettings", serve: withRoles(s, mirrors.Settings), needs: operator, readOnly: true},
		{pattern: "POST mirrors/cover", name: "CoverRole", serve: withRoles(s, trackRoleStreams), needs: operator},
		{pattern: "POST streams/{stream}/mirror/compare", name: "CompareWithSource", serve: withRoles(s, mirrors.Compare), needs: operator},
		{pattern: "POST streams/{stream}/mirror/release", name: "ReleaseMirrorTable", serve: withBody(mirrors.Release), needs: toSeeMirror},
		{pattern: "POST streams/{stream}/mirror/promote", name: "PromoteMirror", serve: withRoles(s, mirrors.Promote), needs: toPromote},
		{pattern: "POST streams/{stream}/mirror/ready", name: "CheckMirrorReady", serve: withRoles(s, mirrors.Ready), needs: toPromote, readOnly: true},

		// Cluster
		{pattern: "GET cluster", name: "GetCluster", serve: s.getCluster, needs: operator},
		{pattern: "GET cluster/shards", name: "ListPlacements", serve: s.listPlacements, needs: operator},

		// Faults
		{pattern: "GET faults", name: "ListFaults", serve: listFaults, needs: operator},
		{pattern: "POST faults", name: "InjectFault", serve: injectFault, needs: operator},
		{pattern: "DELETE faults", name: "ClearFaults", serve: clearFaults, needs: operator},
		{pattern: "DELETE faults/{id}", name: "ClearFault", serve: clearFaults, needs: operator},

		// Reset
		{pattern: "POST reset", name: "Reset", serve: s.reset, needs: operator},

		// Support bundle
		{pattern: "POST support/{part}", name: "CollectSupport", serve: collectSupport, needs: operator},

		// Create and change
		{pattern: "GET policy-warnings", name: "ListPolicyWarnings", serve: listPolicyWarnings, needs: toSeePolicies},
	}
}
