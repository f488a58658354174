package serve

import (
	"context"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/cluster/brokers"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/internal/yamlfile"
)

// functionFlag names the functions of event source mappings that need no role.
type functionFlag struct {
	Function []string `placeholder:"NAME=URL" help:"Let event source mappings call this function, at a server for the Lambda Invoke API, such as 'shardstream function'. Write rie+URL for AWS's runtime interface emulator, http+URL for a plain POST, and http-status+URL if only the status of that POST counts. Repeat the flag for more functions."`

	FunctionTimeout time.Duration `placeholder:"DURATION" want:"at least 1s" help:"How long a call of a --function may take, and so how long its shard waits after a restart during the call (default: 16m, or 30s for http+URL)."`
}

func (f functionFlag) checkFunctions() error {
	if _, err := new(deliveryroles.Set).WithFunctions(f.Function, f.FunctionTimeout); err != nil {
		return cli.Usagef("--function: %w", err)
	}
	return nil
}

// deliveryFlags name the destinations of channels and mappings, and the sources of mirrors.
type deliveryFlags struct {
	functionFlag
	DeliveryEndpoint string `placeholder:"URL" help:"Let channels of any role write to any bucket at AWS ('aws') or at this S3-compatible server, with the usual AWS credentials. file:///DIR makes each bucket a directory (default: no channels, but DIR/buckets in dev)."`
	IcebergCatalog   string `placeholder:"URL" help:"Iceberg REST catalog for channels to tables. Needs --delivery-endpoint."`
	IcebergWarehouse string `placeholder:"NAME" help:"Warehouse of --iceberg-catalog (default: the name of a channel's table bucket)."`
	DeliveryRoles    string `placeholder:"FILE" help:"YAML file with the delivery roles that channels and mirrors may name, each with its credentials and its buckets, catalog or source streams, and with the functions of mappings. Changes take effect within seconds."`
	Schemas          string `placeholder:"DIR" help:"JSON Schemas for channels to tables, as DIR/REGISTRY/NAME.json."`
	Deliver          bool   `default:"true" negatable:"" help:"Deliver the records of channels and mappings, and copy those of mirrors. With --no-deliver, other gateways must do it."`
	DeliverJobs      int    `default:"4" placeholder:"N" help:"How many objects this gateway writes for channels at a time. Each needs about 20 MiB of memory, and more for tables (${default})."`

	DeliveryVirtualHosts    bool   `help:"Use virtual-hosted-style bucket addresses at --delivery-endpoint, as Alibaba OSS and Tencent COS require."`
	IcebergDefaultWarehouse bool   `help:"Name no warehouse, so that --iceberg-catalog uses its default."`
	IcebergSigV4            string `name:"iceberg-sigv4" env:"SHARDSTREAM_ICEBERG_SIGV4" placeholder:"SERVICE" help:"Sign the requests to --iceberg-catalog with the usual AWS credentials, for this service: s3tables or glue."`
}

// destinations returns a function for the current destinations. If no flag names one, the buckets
// are subdirectories of ownBuckets. If that is empty too, there are no destinations.
func (f *deliveryFlags) destinations(e *cli.Env, ownBuckets string, report *brokers.File) (func() *deliveryroles.Set, error) {
	switch {
	case f.DeliverJobs < 1:
		return nil, cli.Usagef("--deliver-jobs %d: want at least 1, or give --no-deliver", f.DeliverJobs)
	case f.DeliveryRoles != "" && f.DeliveryEndpoint+f.IcebergCatalog != "":
		return nil, cli.Usagef("--delivery-roles can't be used with --delivery-endpoint or --iceberg-catalog: name the servers in the file")
	case f.IcebergCatalog != "" && f.DeliveryEndpoint == "":
		return nil, cli.Usagef("--iceberg-catalog needs --delivery-endpoint, for the files of the tables")
	case f.IcebergWarehouse != "" && f.IcebergCatalog == "":
		return nil, cli.Usagef("--iceberg-warehouse goes with --iceberg-catalog")
	case (f.IcebergDefaultWarehouse || f.IcebergSigV4 != "") && f.IcebergCatalog == "":
		return nil, cli.Usagef("--iceberg-default-warehouse and --iceberg-sigv4 go with --iceberg-catalog")
	case f.DeliveryVirtualHosts && f.DeliveryEndpoint == "":
		return nil, cli.Usagef("--delivery-virtual-hosts goes with --delivery-endpoint; a role has the field virtual-hosts")
	}
	if info, err := os.Stat(f.Schemas); f.Schemas != "" && (err != nil || !info.IsDir()) {
		return nil, cli.Usagef("--schemas %s: there is no such directory", f.Schemas)
	}
	set, err := &deliveryroles.Set{}, f.checkFunctions()
	if err != nil {
		return nil, err
	}
	switch {
	case f.DeliveryRoles != "":
		file, err := reportedFile[deliveryroles.Set]{
			path: f.DeliveryRoles, parse: f.rolesParser(e.Ctx), revoke: (*deliveryroles.Set).Revoke,
			digest:  func(_ *deliveryroles.Set, text []byte) string { return yamlfile.Digest(text) },
			missing: func(s *deliveryroles.Set) []error { return s.Missing },
		}.open(report)
		if err != nil {
			return nil, cli.Usagef("--delivery-roles %s: %w", f.DeliveryRoles, err)
		}
		e.Metrics.MustRegister(faultyGauge(prometheus.GaugeOpts{
			Name: "shardstream_delivery_roles_file_faulty",
			Help: "1 if the gateway can't use the changed file of --delivery-roles, or has disabled entries of it.",
		}, report))
		e.Background(func(ctx context.Context) {
			file.Watch(ctx, e.Log, func(s *deliveryroles.Set) {
				logMissing(e, f.DeliveryRoles, s.Missing)
				for role, gains := range s.Gains {
					logGains(e, f.DeliveryRoles, role, gains)
				}
			})
		})
		return file.Current, nil
	case f.DeliveryEndpoint != "":
		catalog := deliveryroles.Catalog{
			URL: f.IcebergCatalog, Warehouse: f.IcebergWarehouse, DefaultWarehouse: f.IcebergDefaultWarehouse, SigningName: f.IcebergSigV4,
		}
		if set, err = deliveryroles.ForAllRoles(e.Ctx, f.DeliveryEndpoint, f.DeliveryVirtualHosts, catalog, f.Schemas); err != nil {
			return nil, cli.Usagef("--delivery-endpoint or --iceberg-catalog: %w", err)
		}
	case ownBuckets != "":
		set = deliveryroles.Directory(ownBuckets)
	}
	set, err = set.WithFunctions(f.Function, f.FunctionTimeout)
	return func() *deliveryroles.Set { return set }, err
}

// rolesParser returns a function that parses the first content of the file of --delivery-roles, and then each change.
func (f *deliveryFlags) rolesParser(ctx context.Context) func([]byte) (*deliveryroles.Set, error) {
	var inUse *deliveryroles.Set
	return func(text []byte) (s *deliveryroles.Set, err error) {
		if inUse != nil {
			s, err = inUse.Next(ctx, text)
		} else if s, err = deliveryroles.Parse(ctx, text, f.Schemas); err == nil {
			s, err = s.WithFunctions(f.Function, f.FunctionTimeout)
		}
		if err == nil {
			inUse = s
		}
		return s, err
	}
}
