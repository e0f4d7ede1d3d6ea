package tasks

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// The binary is statically linked, so it reads only /etc/passwd and /etc/group. To find users in other NSS sources (LDAP, SSSD,
// systemd), this file runs the machine's getent.

// getentTimeout is the timeout for a directory service that does not respond.
const getentTimeout = 10 * time.Second

// getent returns the entry of a key: "" if there is none, or the machine has no getent.
func getent(database, key string) (string, error) {
	path, err := exec.LookPath("getent")
	if err != nil {
		path, err = exec.LookPath("/usr/bin/getent")
	}
	if err != nil || key == "" || strings.HasPrefix(key, "-") {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), getentTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, database, key)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return "", fmt.Errorf("getent %s did not answer within %s: check the machine's directory service", database, getentTimeout)
	case errors.As(err, &exit) && exit.Exited(): // no such key, or no such database
		return "", nil
	case err != nil:
		return "", fmt.Errorf("getent %s: %w", database, err)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line, nil
}

// findUser looks up a name or an id; nil means that there is no entry.
func findUser(name string) (*user.User, error) {
	for _, inFile := range []func(string) (*user.User, error){user.Lookup, user.LookupId} {
		if entry, err := inFile(name); err == nil {
			return entry, nil
		}
	}
	line, err := getent("passwd", name)
	f := strings.Split(line, ":")
	if len(f) < 7 {
		return nil, err
	}
	return &user.User{Username: f[0], Uid: f[2], Gid: f[3], HomeDir: f[len(f)-2]}, nil
}

// findGroups lists a user's group IDs. Even a local user may belong to groups from a directory service such as LDAP.
func findGroups(entry *user.User) ([]string, error) {
	ids, err := entry.GroupIds()
	if err != nil || entry.Username == DefaultUser || entry.Uid == "0" { // skip the getent call for root and the default user, the most common cases
		return ids, err
	}
	line, err := getent("initgroups", entry.Username)
	for id := range strings.FieldsSeq(strings.TrimPrefix(line, entry.Username)) {
		seq.AddOnce(&ids, id)
	}
	return ids, err
}
