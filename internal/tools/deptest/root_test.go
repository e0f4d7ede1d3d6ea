package deptest

import (
	"strings"
	"testing"
)

// The package agent only puts parts together. Each of these imports would show that it does a part's work again.
func TestAgentOnlyComposes(t *testing.T) {
	homes := map[string]string{
		"crypto/x509": "agent/certs", "agent/rpc/authority": "agent/certs",
		"agent/client/leftover": "agent/repair", "drivers/storage/btrfs": "agent/repair",
	}
	for _, p := range list(t) {
		for _, imp := range p.Imports {
			if home := homes[strings.TrimPrefix(imp, module)]; home != "" && p.ImportPath == module+"agent" {
				t.Errorf("agent imports %s: that work belongs in %s", imp, home)
			}
		}
	}
}
