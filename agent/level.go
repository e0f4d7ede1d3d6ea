//go:build !steppe_faults

package agent

import "github.com/steppe-project/steppe/model/feature"

// newestLevel is the newest feature level that this binary supports. Fault-injection builds can lower it, or raise it by one
// (see level_faults.go).
func newestLevel() feature.Level { return feature.Newest }
