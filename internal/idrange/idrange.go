// Package idrange gives each namespace of the cluster its own range of this machine's user and group IDs, for containers in
// user namespaces.
//
// Files on disk never have these IDs, because containers see them through idmapped mounts. So a range need not be the same on
// two machines, nor after a reboot. The claims are links in Dir, which all agents of a machine share:
//
//	/run/steppe-userns/1879048192 -> default
package idrange

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	// Dir holds the claims.
	Dir = "/run/steppe-userns"
	// Size is the number of IDs in a range.
	Size = 1 << 16
	// First and count span the IDs below 2^31 that neither systemd nor useradd hands out: https://systemd.io/UIDS-GIDS.
	First = 0x7000_0000
	count = 4094
)

// Start returns the first ID of the range that contains id, or 0 if id is outside of all ranges.
func Start(id int) int {
	if id < First || id >= First+count*Size {
		return 0
	}
	return id - id%Size
}

// Claim returns the first ID of a namespace's range.
func Claim(namespace string) (int, error) { return claim(Dir, "/etc", namespace) }

// claim needs no lock: all callers try the ranges in the same order for one namespace, and only one can create a link.
func claim(dir, etc, namespace string) (int, error) {
	taken, err := machineIDs(etc)
	if err != nil {
		return 0, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return 0, err
	}
	from := int(crc32.ChecksumIEEE([]byte(namespace)) % count)
	for i := range count {
		start := First + (from+i)%count*Size
		if slices.ContainsFunc(taken, func(s span) bool { return s.from < start+Size && start < s.to }) {
			continue
		}
		link := filepath.Join(dir, strconv.Itoa(start))
		if err := os.Symlink(namespace, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return 0, err
		}
		owner, err := os.Readlink(link)
		if err != nil || owner == namespace {
			return start, err
		}
	}
	return 0, fmt.Errorf("no range of user IDs is free from %d to %d: narrow the entries of /etc/subuid and /etc/subgid, "+
		"or reboot to free the ranges of namespaces that have left this machine", First, First+count*Size-1)
}

// span is the IDs from one up to, but not including, another.
type span struct{ from, to int }

// machineIDs returns the IDs of the machine's users and groups, and those that are delegated to them.
func machineIDs(etc string) (taken []span, err error) {
	for _, file := range []string{"passwd", "group", "subuid", "subgid"} {
		text, err := os.ReadFile(filepath.Join(etc, file))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			fields := append(strings.Split(strings.TrimSpace(line), ":"), "", "", "")
			number := func(column int) int {
				n, _ := strconv.Atoi(fields[column]) // anything else counts as 0, which is in no range
				return n
			}
			switch file {
			case "passwd":
				taken = append(taken, span{number(2), number(2) + 1}, span{number(3), number(3) + 1})
			case "group":
				taken = append(taken, span{number(2), number(2) + 1})
			default:
				taken = append(taken, span{number(1), number(1) + number(2)})
			}
		}
	}
	return taken, nil
}
