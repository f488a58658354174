package console

// routes returns the API, except for kinesis/OPERATION. docs/console-api.md describes each route.
func (s *Console) routes() []route {
	return []route{
		// Access
		{pattern: "GET session", name: "GetSession", serve: s.getSession},

		// Stream map

		// Live tail

		// Throughput and latency

		// Consumers

		// Cluster

		// Faults

		// Create and change
	}
}
