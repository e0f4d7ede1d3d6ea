package container

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	// appArmorFiles has the files that profiles include, and appArmorState what the kernel has loaded.
	appArmorFiles = "/etc/apparmor.d"
	appArmorState = "/sys/kernel/security/apparmor"
)

// deniedFamilies are kinds of sockets that the system call filter cannot refuse to 32-bit programs: those of the kernel's crypto
// code (CVE-2026-31431), those to a virtual machine's host, and obsolete ones that nobody maintains.
var deniedFamilies = []string{
	"alg", "vsock",
	"appletalk", "atmsvc", "ax25", "caif", "econet", "ipx", "irda", "isdn", "netrom", "rose", "wanpipe",
}

// profileText returns the default profile. files is appArmorFiles, and agent is the label of this process.
//
// Capabilities and the system call filter decide most of what a container may do. Like Docker's, the profile only adds that it
// cannot mount, open some kinds of sockets, change the kernel through /proc and /sys, or reach processes with another label.
func profileText(files fs.FS, agent string) string {
	has := func(name string) bool {
		_, err := fs.Stat(files, name)
		return err == nil
	}
	var head, body strings.Builder
	rule := func(format string, args ...any) { fmt.Fprintf(&body, "  "+format+",\n", args...) }
	if has("abi/3.0") { // without it, the rules mean whatever the distribution has chosen; parsers before version 3 refuse the line
		head.WriteString("abi <abi/3.0>,\n")
	}
	if has("tunables/global") && has("abstractions/base") {
		head.WriteString("#include <tunables/global>\n")
		body.WriteString("  #include <abstractions/base>\n")
	}
	for _, class := range []string{"capability", "file", "network", "unix", "umount"} { // in newer ABIs, network does not cover unix
		rule("%s", class)
	}
	// With kernel.apparmor_restrict_unprivileged_unconfined, the kernel stacks the profile on the label that the process had before.
	for _, own := range []string{defaultProfile, defaultProfile + "//&" + unconfined} {
		rule("signal (send, receive) peer=%q", own)
		rule("ptrace (read, readby, trace, tracedby) peer=%q", own)
	}
	for _, supervisor := range []string{agent, unconfined, "runc", "crun"} { // the last two stop the pods of containerd and CRI-O
		rule("signal (receive) peer=%q", supervisor)
	}
	rule("deny mount")
	for _, family := range deniedFamilies {
		rule("deny network %s", family)
	}
	// What stays writable belongs to the container: its processes, its limits of shared memory, and its control group.
	rule("deny /proc/[^1-9s]** w")
	rule("deny /proc/s%s w", anyBut("ys/kernel/shm"))
	rule("deny /sys/%s wlkx", anyBut("fs/cgroup"))
	rule("deny /proc/{kcore,sysrq-trigger} rwlkx")
	rule("deny /sys/{devices/virtual/powercap,firmware,kernel/security}/** rwlkx")
	return fmt.Sprintf("%sprofile %s flags=(attach_disconnected, mediate_deleted) {\n%s}\n", &head, defaultProfile, &body)
}

// anyBut returns a pattern for the paths that differ from prefix at some character. AppArmor has no exceptions to a deny rule.
func anyBut(prefix string) string {
	var choices []string
	for i, c := range prefix {
		choices = append(choices, fmt.Sprintf("%s[^%c]", prefix[:i], c))
	}
	return "{" + strings.Join(choices, ",") + "}**"
}

// ownLabel returns this process's AppArmor label and its mode, such as "enforce".
func ownLabel() (label, mode string) {
	text, err := os.ReadFile("/proc/self/attr/apparmor/current")
	if err != nil {
		return unconfined, ""
	}
	label, mode, _ = strings.Cut(strings.TrimSpace(string(text)), " (")
	return label, strings.TrimSuffix(mode, ")")
}

func isProfileLoaded(name string) (bool, error) {
	list, err := os.ReadFile(appArmorState + "/profiles")
	return strings.Contains("\n"+string(list), "\n"+name+" ("), err
}

// loadedVersion identifies the rules that the kernel has for the default profile. If the kernel keeps no hashes, the result differs
// in each process, which therefore loads the profile once.
func loadedVersion() string {
	files, _ := filepath.Glob(appArmorState + "/policy/profiles/" + defaultProfile + ".[0-9]*/sha*") // the pattern is valid
	for _, file := range files {
		if hash, err := os.ReadFile(file); err == nil && len(hash) > 0 {
			return string(hash)
		}
	}
	return fmt.Sprintln("process", os.Getpid())
}

// installProfile loads a profile or replaces it, also for the processes that run under it.
func installProfile(text string) error {
	cmd := exec.Command("apparmor_parser", "--replace", "--skip-cache")
	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("apparmor_parser cannot load the profile %s: %w: %s", defaultProfile, err, bytes.TrimSpace(out))
	}
	return nil
}
