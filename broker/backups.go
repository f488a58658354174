package broker

import (
	"github.com/prometheus/client_golang/prometheus"

	"shardstream/metadata"
)

var (
	backupFailed = prometheus.NewDesc("shardstream_backup_failed", "1 if the last backup to a location failed or is incomplete.", []string{"location"}, nil)
	backupShared = prometheus.NewDesc("shardstream_backup_location_shared", "1 if another cluster has lately made a backup to the location too.", []string{"location"}, nil)
	backupAge    = prometheus.NewDesc("shardstream_backup_age_seconds", "Time since the last complete backup to a location, or else since the first attempt.", []string{"location"}, nil)
	backupMaxAge = prometheus.NewDesc("shardstream_backup_max_age_seconds", "The age at which a location's backup is too old (--alert-after). Absent if there is no limit.", []string{"location"}, nil)
)

// backupCollector exports what the metadata knows of the cluster's backups.
type backupCollector struct{ b *Broker }

func (backupCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{backupFailed, backupShared, backupAge, backupMaxAge} {
		out <- d
	}
}

func (c backupCollector) Collect(out chan<- prometheus.Metric) {
	for _, n := range c.b.meta.State().Cluster().GetBackups() {
		gauge := func(d *prometheus.Desc, value float64) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, n.Location)
		}
		gauge(backupFailed, float64(toInt(n.Outcome.GetProblem() != "")))
		gauge(backupShared, float64(toInt(n.Outcome.GetRival() != "")))
		gauge(backupAge, metadata.BackupAge(n, c.b.clock.ClusterMs()).Seconds())
		if ms := n.Outcome.GetMaxAgeMs(); ms > 0 {
			gauge(backupMaxAge, float64(ms)/1000)
		}
	}
}
