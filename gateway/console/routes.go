package console

// routes returns the API, except for kinesis/OPERATION. docs/console-api.md describes each route.
func (s *Console) routes() []route {
	return []route{
		// Access
		{pattern: "GET session", name: "GetSession", serve: s.getSession},
		{pattern: "POST session", name: "SignIn", serve: signIn},
		{pattern: "DELETE session", name: "SignOut", serve: signOut},

		// Stream map
		{pattern: "GET streams", name: "ListStreams", serve: listStreams},
		{pattern: "GET streams/{stream}", name: "GetStreamMap", serve: getStreamMap},
		{pattern: "GET stream-sizes", name: "ListStreamSizes", serve: s.listStreamSizes},
		{pattern: "PUT streams/{stream}/protection", name: "SetProtection", serve: setProtection, unrestricted: true},

		// Live tail
		{pattern: "POST streams/{stream}/tail", name: "Tail", serve: s.pollTail, readOnly: true},
		{pattern: "GET streams/{stream}/keys", name: "SampleKeys", serve: s.sampleKeys},

		// Search
		{pattern: "POST streams/{stream}/search", name: "Search", serve: s.search, readOnly: true, waits: true},

		// Throughput and latency
		{pattern: "GET load", name: "GetLoad", serve: s.getLoad},
		{pattern: "GET streams/{stream}/load", name: "GetStreamLoad", serve: s.getStreamLoad},
		{pattern: "GET traffic", name: "GetTraffic", serve: s.getTraffic, unrestricted: true},
		{pattern: "GET streams/{stream}/traffic", name: "GetStreamTraffic", serve: s.getStreamTraffic},

		// Consumers
		{pattern: "GET consumers", name: "ListConsumers", serve: s.listConsumers},
		{pattern: "GET consumers/shards", name: "ListConsumerShards", serve: s.listConsumerShards},
		{pattern: "POST consumers/rewind", name: "RewindConsumer", serve: s.rewindConsumer},

		// Cluster
		{pattern: "GET cluster", name: "GetCluster", serve: s.getCluster, unrestricted: true},
		{pattern: "GET cluster/shards", name: "ListPlacements", serve: s.listPlacements, unrestricted: true},

		// Faults
		{pattern: "GET faults", name: "ListFaults", serve: listFaults, unrestricted: true},
		{pattern: "POST faults", name: "InjectFault", serve: injectFault, unrestricted: true},
		{pattern: "DELETE faults", name: "ClearFaults", serve: clearFaults, unrestricted: true},
		{pattern: "DELETE faults/{id}", name: "ClearFault", serve: clearFaults, unrestricted: true},

		// Reset
		{pattern: "POST reset", name: "Reset", serve: s.reset, unrestricted: true},

		// Support bundle
		{pattern: "POST support/{part}", name: "CollectSupport", serve: collectSupport, unrestricted: true},

		// Create and change
		{pattern: "GET policy-warnings", name: "ListPolicyWarnings", serve: listPolicyWarnings},
	}
}
