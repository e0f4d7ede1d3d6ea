package db

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The clients here accept one password, and note what they are sent.
func TestPasswordIsSetWithAnEarlierOne(t *testing.T) {
	const client = `#!/bin/sh
[ "$PGPASSWORD$MYSQL_PWD$REDISCLI_AUTH" = "$ACCEPTED" ] || { echo refused >&2; exit 1; }
cat >>sent`
	for engine, c := range map[string]struct{ client, variable string }{
		"postgres": {"psql", "POSTGRES_PASSWORD"}, "mariadb": {"mariadb", "MARIADB_PASSWORD"}, "valkey": {"valkey-cli", "REDISCLI_AUTH"},
	} {
		for accepted, want := range map[string]bool{"present": true, "oldest": true, "unknown": false} {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, c.client), []byte(client), 0o755); err != nil {
				t.Fatal(err)
			}
			i := &instance{scripts: engines[engine]}
			args := i.command(i.setPasswordFromAny()).Command
			cmd := exec.Command(args[0], args[1:]...)
			cmd.Dir, cmd.Stdin = dir, strings.NewReader("NEXT\npresent\nolder\noldest\n")
			cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "ACCEPTED=" + accepted, c.variable + "=present"}
			said, err := cmd.CombinedOutput()
			sent, _ := os.ReadFile(filepath.Join(dir, "sent"))
			if (err == nil) != want || strings.Contains(string(sent), "NEXT") != want || (string(said) == "refused\n") == want {
				t.Errorf("%s with the %s password: error %v, said %q, sent %q", engine, accepted, err, said, sent)
			}
		}
	}
}
