package metadata

// FeatureLeases is the feature level that adds the lease store.
const FeatureLeases = 8

// LeaseLedger is the name of the internal stream that holds the lease store. The first CreateTable
// creates it.
const LeaseLedger = "leases/store"
