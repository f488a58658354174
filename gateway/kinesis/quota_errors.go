package kinesis

// AWS has no tenants, so these errors have AWS's codes and our own texts.

// throttlingCode returns the code with which AWS throttles an operation. SDKs back off after each
// of these codes.
func throttlingCode(op Op) string {
	if op.IsDelivery() || op.isForeign() {
		return CodeThrottling
	}
	switch op {
	case PutRecord, PutRecords, GetRecords, GetShardIterator:
		return CodeProvisionedThroughputExceeded
	}
	return CodeLimitExceeded
}

// TenantRateExceeded returns the error for a tenant that has used up one of its rates.
func TenantRateExceeded(op Op, tenant, quota string, limit int64) *Error {
	return Errorf(throttlingCode(op), "Rate exceeded for tenant %s: its quota %s is %d.", tenant, quota, limit)
}

// TenantQuotaExceeded returns the error for a request that would take a tenant above a quota.
func TenantQuotaExceeded(op Op, tenant, quota string, limit, needed int64) *Error {
	return Errorf(throttlingCode(op), "Quota exceeded for tenant %s: its quota %s is %d, and this request needs a total of %d.", tenant, quota, limit, needed)
}
