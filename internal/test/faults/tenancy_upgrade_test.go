package faults

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/feature"
)

// TestRightsAfterUpgrade has a released version store two teams. Each must keep its own data and no other: after an upgrade, after
// a restore of that version's snapshot, and on a new cluster from its backup.
func TestRightsAfterUpgrade(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	testRightsAfterUpgrade(t, LastVersion(t))
}

func TestRightsAfterUpgradeFromOlderVersions(t *testing.T) {
	tier.Rotating(t, tier.Root)
	versions := Versions(t)
	for _, version := range versions[1 : len(versions)-1] { // the first has no access control
		t.Run(version, func(t *testing.T) { testRightsAfterUpgrade(t, version) })
	}
}

func testRightsAfterUpgrade(t *testing.T, version string) {
	old, next := newMachines(t), newMachines(t)
	credentials := []string{"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=here", "AWS_ENDPOINT_URL=" + fakeS3(t)}
	old.environment, next.environment = credentials, credentials
	a := old.all[0]
	a.Use(Released(t, version))
	old.init(a)
	tokens := map[string]string{"red": old.addTeam("red"), "blue": old.addTeam("blue")}
	old.runDatabase()
	snapshot, keyFile := filepath.Join(old.dir, "old.snap"), filepath.Join(old.dir, "backup.key")
	a.succeeds("operator", "snapshot", "save", snapshot)
	hasBackups := version != "0.1.1"
	if hasBackups {
		must(0, os.WriteFile(keyFile, []byte(printedKey(a.succeeds("backup", "init", bucket))), 0o600))
		a.succeeds("backup", "run")
	}

	old.kill(a)
	a.Use(Binary)
	a.Start()
	old.keepsTeamsApart(tokens)
	old.holds(0)

	if hasBackups {
		next.init(next.all[0], "-restore", bucket, "-key-file", keyFile)
		next.server.succeeds("backup", "resume", "-yes")
		next.keepsTeamsApart(tokens)
		next.holds(2)
	}

	a.succeeds("var", "put", "-namespace", "red", "-force", "db", "password=later")
	a.succeeds("operator", "snapshot", "restore", "-yes", snapshot)
	old.keepsTeamsApart(tokens)
}

// addTeam creates a namespace with a variable, and returns a token that may read it.
func (m *machines) addTeam(name string) string {
	policy := filepath.Join(m.dir, name+".hcl")
	must(0, os.WriteFile(policy, []byte(`namespace "`+name+`" {
  variables {
    path "*" { capabilities = ["read"] }
  }
}`), 0o600))
	m.server.succeeds("namespace", "apply", name)
	m.server.succeeds("var", "put", "-namespace", name, "db", "password=of-"+name)
	m.server.succeeds("acl", "policy", "apply", name, policy)
	return strings.TrimSpace(m.server.succeeds("acl", "token", "create", "-policy", name, "-t", "{{.SecretID}}"))
}

func (m *machines) keepsTeamsApart(tokens map[string]string) {
	m.t.Helper()
	m.Await("the newest level is active", Patience, func() error {
		_, err := m.server.API.Cluster().ActivateFeature(short(), int(feature.Newest))
		return err
	})
	for team, token := range tokens {
		for namespace := range tokens {
			want := "denied"
			if team == namespace {
				want = "of-" + team
			}
			m.says(m.server, team == namespace, want, "var", "get", "-token", token, "-namespace", namespace, "-item", "password", "db")
		}
	}
}
