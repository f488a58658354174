package collectors

import (
	"github.com/prometheus/client_golang/prometheus"

	"shardstream/broker/membership/link"
	"shardstream/metadata"
)

var (
	backupFailed = prometheus.NewDesc("shardstream_backup_failed", "1 if the last backup to a location failed or is incomplete.", []string{"location"}, nil)
	backupShared = prometheus.NewDesc("shardstream_backup_location_shared", "1 if another cluster has lately made a backup to the location too.", []string{"location"}, nil)
	backupAge    = prometheus.NewDesc("shardstream_backup_age_seconds", "Time since the last complete backup to a location, or else since the first attempt.", []string{"location"}, nil)
	backupMaxAge = prometheus.NewDesc("shardstream_backup_max_age_seconds", "The age at which a location's backup is too old (--alert-after). Absent if there is no limit.", []string{"location"}, nil)
)

// Backups exports what the metadata knows of the cluster's backups.
type Backups struct {
	State func() *metadata.State
	Clock *link.Clock
}

func (Backups) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{backupFailed, backupShared, backupAge, backupMaxAge} {
		out <- d
	}
}

func (c Backups) Collect(out chan<- prometheus.Metric) {
	for _, n := range c.State().Cluster().GetBackups() {
		gauge := func(d *prometheus.Desc, value float64) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, n.Location)
		}
		gauge(backupFailed, oneIf(n.Outcome.GetProblem() != ""))
		gauge(backupShared, oneIf(n.Outcome.GetRival() != ""))
		gauge(backupAge, metadata.BackupAge(n, c.Clock.ClusterMs()).Seconds())
		if ms := n.Outcome.GetMaxAgeMs(); ms > 0 {
			gauge(backupMaxAge, float64(ms)/1000)
		}
	}
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
