package dynamodb

import (
	"cmp"
	"fmt"
	"strconv"
)

// settings is pb.Table.Settings. Gateways show these settings again, but they have no effect. An
// empty value means no setting.
type settings map[string]string

const (
	billingSetting = "billing"
	classSetting   = "class"

	// Tables from before 2.0.0 can have these keys. A request can only clear them.
	encryptionSetting = "encryption"
	recoverySetting   = "recovery"

	// The keys below stand before an index's name, or alone for the table.
	capacitySetting  = "capacity/" // the value is "READ WRITE"
	maxReadSetting   = "max-read/"
	maxWriteSetting  = "max-write/"
	warmReadSetting  = "warm-read/"
	warmWriteSetting = "warm-write/"
)

const (
	onDemand    = "PAY_PER_REQUEST"
	provisioned = "PROVISIONED"

	maxUnits = 1e12
)

// throughputInput has the members that tables and indexes share.
type throughputInput struct {
	ProvisionedThroughput *struct{ ReadCapacityUnits, WriteCapacityUnits *int64 }
	OnDemandThroughput    *struct{ MaxReadRequestUnits, MaxWriteRequestUnits *int64 }
	WarmThroughput        *struct{ ReadUnitsPerSecond, WriteUnitsPerSecond *int64 }
}

// setThroughput sets the throughput of an index, or of the table if index is "".
func (s settings) setThroughput(index string, in throughputInput) {
	if t := in.ProvisionedThroughput; t != nil {
		switch {
		case s[billingSetting] != onDemand:
		case index == "":
			invalid(badParameter + "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST")
		default:
			invalid(badParameter+"ProvisionedThroughput should not be specified for index: %s when BillingMode is PAY_PER_REQUEST", index)
		}
		units := func(member string, n *int64) int64 {
			require(member, n != nil)
			return number(member, n, 1, maxUnits)
		}
		s[capacitySetting+index] = fmt.Sprint(units("provisionedThroughput.readCapacityUnits", t.ReadCapacityUnits), units("provisionedThroughput.writeCapacityUnits", t.WriteCapacityUnits))
	}
	set := func(key, member string, n *int64, removable bool) {
		if n != nil && *n == -1 && removable {
			s[key+index] = ""
		} else if n != nil {
			s[key+index] = strconv.FormatInt(number(member, n, 1, maxUnits), 10)
		}
	}
	if t := in.OnDemandThroughput; t != nil {
		if s[billingSetting] == provisioned {
			invalid(badParameter + "OnDemandThroughput cannot be specified when BillingMode is PROVISIONED")
		}
		set(maxReadSetting, "onDemandThroughput.maxReadRequestUnits", t.MaxReadRequestUnits, true)
		set(maxWriteSetting, "onDemandThroughput.maxWriteRequestUnits", t.MaxWriteRequestUnits, true)
	}
	if t := in.WarmThroughput; t != nil {
		set(warmReadSetting, "warmThroughput.readUnitsPerSecond", t.ReadUnitsPerSecond, false)
		set(warmWriteSetting, "warmThroughput.writeUnitsPerSecond", t.WriteUnitsPerSecond, false)
	}
}

// settingsInput has the settings that CreateTable and UpdateTable share.
type settingsInput struct {
	throughputInput
	BillingMode, TableClass *string
	SSESpecification        *struct {
		Enabled                 bool
		SSEType, KMSMasterKeyId *string
	}
	StreamSpecification *struct {
		StreamEnabled  bool
		StreamViewType string
	}
}

// settings returns the settings of a request. billing is the default of BillingMode, or "".
func (in *settingsInput) settings(billing string) settings {
	s := settings{}
	if in.StreamSpecification != nil && in.StreamSpecification.StreamEnabled {
		unsupported("streams of tables")
	}
	billing = cmp.Or(enum("billingMode", in.BillingMode, provisioned, onDemand), billing)
	if billing != "" {
		s[billingSetting] = billing
	}
	if in.TableClass != nil {
		s[classSetting] = enum("tableClass", in.TableClass, "STANDARD", "STANDARD_INFREQUENT_ACCESS")
	}
	if sse := in.SSESpecification; sse != nil {
		enum("sSESpecification.sSEType", sse.SSEType, "KMS")
		if sse.Enabled || sse.KMSMasterKeyId != nil {
			unsupported("encryption of tables. Remove SSESpecification (server_side_encryption in Terraform), and encrypt the brokers' disks")
		}
		s[encryptionSetting] = ""
	}
	s.setThroughput("", in.throughputInput)
	return s
}

type backupsInput struct {
	TableName                        *string
	PointInTimeRecoverySpecification struct {
		PointInTimeRecoveryEnabled *bool
		RecoveryPeriodInDays       *int64
	}
}

// updateBackups accepts only a request that disables point-in-time recovery.
func (r *Request) updateBackups(in *backupsInput) {
	const maxDays = 35
	u, spec := r.change(in.TableName), in.PointInTimeRecoverySpecification
	require("pointInTimeRecoverySpecification.pointInTimeRecoveryEnabled", spec.PointInTimeRecoveryEnabled != nil)
	number("pointInTimeRecoverySpecification.recoveryPeriodInDays", spec.RecoveryPeriodInDays, 1, maxDays)
	if *spec.PointInTimeRecoveryEnabled {
		unsupported("point-in-time recovery. Turn it off (leaseTablePitrEnabled in the KCL, point_in_time_recovery in Terraform), " +
			"and back up the tables with 'shardstream backup'")
	}
	u.Settings = settings{recoverySetting: ""}
}
