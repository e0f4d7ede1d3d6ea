package bridge

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// searchFiles limits how many open files are examined to find the program that uses a port.
const searchFiles = 20000

// portOwner names the program that uses a port, as ": nginx (process 42)". It returns "" if that cannot be found
// quickly.
func portOwner(port int, proto string) string {
	inodes := map[string]bool{}
	for _, table := range []string{proto, proto + "6"} {
		socketsOf("/proc/thread-self/net/"+table, port, inodes)
	}
	if len(inodes) == 0 {
		return ""
	}
	seen := 0
	processes, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return ""
	}
	for _, process := range processes {
		if seen > searchFiles {
			return ""
		}
		fds, err := os.ReadDir(process + "/fd")
		if err != nil {
			continue // the process has exited
		}
		seen += len(fds)
		for _, fd := range fds {
			if link, err := os.Readlink(process + "/fd/" + fd.Name()); err == nil && inodes[link] {
				name, err := os.ReadFile(process + "/comm")
				if err != nil {
					return ""
				}
				return fmt.Sprintf(": %s (process %s)", strings.TrimSpace(string(name)), filepath.Base(process))
			}
		}
	}
	return ""
}

// socketsOf adds to inodes the sockets bound to port in a /proc/net table, in the form "socket:[N]" of
// /proc/PID/fd.
func socketsOf(table string, port int, inodes map[string]bool) {
	f, err := os.Open(table)
	if err != nil {
		return
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		// number, local address:port, remote address:port, state, ..., inode as the tenth.
		fields := strings.Fields(lines.Text())
		if len(fields) < 10 {
			continue
		}
		_, hex, _ := strings.Cut(fields[1], ":")
		if n, err := strconv.ParseUint(hex, 16, 16); err == nil && int(n) == port && fields[9] != "0" {
			inodes["socket:["+fields[9]+"]"] = true
		}
	}
}
