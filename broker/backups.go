package broker

import "github.com/prometheus/client_golang/prometheus"

var backupFailed = prometheus.NewDesc("shardstream_backup_failed", "1 if the last backup to a location failed or is incomplete.", []string{"location"}, nil)

// backupCollector exports what the metadata knows of the cluster's backups.
type backupCollector struct{ b *Broker }

func (backupCollector) Describe(out chan<- *prometheus.Desc) { out <- backupFailed }

func (c backupCollector) Collect(out chan<- prometheus.Metric) {
	for _, n := range c.b.meta.State().Cluster().GetBackups() {
		out <- prometheus.MustNewConstMetric(backupFailed, prometheus.GaugeValue, float64(toInt(n.Problem != "")), n.Location)
	}
}
