package config

// AuditLog configures the audit log, which records who made each write.
type AuditLog struct {
	// Enabled turns the audit log on. By default it is on while access control is on.
	Enabled *bool `hcl:"enabled,optional"`
	// Path is its file. Default: audit/audit.log in the data directory.
	Path string `hcl:"path,optional"`
	// RotateMB is the size at which a new file begins. Default 64.
	RotateMB int `hcl:"rotate_mb,optional"`
	// RotateFiles is how many older files are kept. Default 8.
	RotateFiles int `hcl:"rotate_files,optional"`
	// Logs says where the records are shipped.
	Logs *Logs `hcl:"logs,block"`
}

// guards validates the request limits and the audit log settings.
func (k *checker) guards() {
	l, a := k.c.Limits, k.c.AuditLog
	for path, n := range map[string]*int{"limits.http_rate_per_token": l.TokenRate,
		"limits.http_rate_per_address": l.AddressRate, "limits.http_max_request_kb": &l.RequestKB} {
		if n != nil && *n < 0 {
			k.bad(path, "%d is negative (0: no limit)", *n)
		}
	}
	k.between("audit_log.rotate_mb", a.RotateMB, 1, 10_000)
	k.between("audit_log.rotate_files", a.RotateFiles, 1, 10_000)
	k.shipping("audit_log.logs", a.Logs)
	if a.Logs.Ship != "" && a.Enabled != nil && !*a.Enabled {
		k.bad("audit_log.logs.ship", "there is nothing to ship while enabled is false")
	}
}
