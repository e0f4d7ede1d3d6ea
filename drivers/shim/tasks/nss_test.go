package tasks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestUsersOfADirectory(t *testing.T) {
	dir := t.TempDir()
	script := `#!/bin/sh
case "$1 $2" in
"passwd remote" | "passwd 70001") echo remote:x:70001:70002::/home/remote:/bin/sh ;;
"initgroups remote") echo "remote   70002 70003" ;;
"group remote team") echo "remote team:x:70004:" ;;
*) exit 2 ;;
esac
`
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	for spec, want := range map[string]string{
		"remote":            "/home/remote 70001 70002 [70002 70003]",
		"70001:remote team": "/home/remote 70001 70004 [70002 70003]",
		"70009":             "/ 70009 70009 []",
		"absent":            `user "absent" does not exist on this machine`,
		"remote:absent":     `group "absent" does not exist on this machine`,
	} {
		u, err := LookupUser(spec)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(u.Home, " ", u.UID, u.GID, u.Groups)
		}
		if got != want {
			t.Errorf("%s: %s, want %s", spec, got, want)
		}
	}
}
