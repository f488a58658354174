package usage

import "time"

// GrowthPeriod is how far Row.GrowthBytes looks ahead.
const GrowthPeriod = 24 * time.Hour

// Report is the response of the route "GET usage", which docs/reference/http-api.md describes.
type Report struct {
	FromMs  int64 `json:"fromMs"` // the period of the written and read bytes
	ToMs    int64 `json:"toMs"`
	Tenants []Row `json:"tenants"`
	Streams []Row `json:"streams"`
	// Problem says why the stored bytes may be wrong.
	Problem string `json:"problem,omitempty"`
}

// Row has a tenant's bytes in one stream, or in all streams.
type Row struct {
	Tenant       string `json:"tenant"`
	Stream       string `json:"stream,omitempty"`
	StoredBytes  uint64 `json:"storedBytes"`
	WrittenBytes uint64 `json:"writtenBytes"`
	ReadBytes    uint64 `json:"readBytes"`
	// GrowthBytes is the change of StoredBytes that the current rates, retention periods and size limits lead to.
	// It is nil if it is unknown, and in a row with only traffic. Copies of a row share the value, so it never changes.
	GrowthBytes *int64 `json:"growthBytes,omitempty"`
}

// Add adds the bytes of another row.
func (r *Row) Add(other Row) {
	r.StoredBytes += other.StoredBytes
	r.WrittenBytes += other.WrittenBytes
	r.ReadBytes += other.ReadBytes
	if r.GrowthBytes == nil {
		r.GrowthBytes = other.GrowthBytes
	} else if other.GrowthBytes != nil {
		r.GrowthBytes = new(*r.GrowthBytes + *other.GrowthBytes)
	}
}
