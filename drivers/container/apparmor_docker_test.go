package container

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/moby/profiles/apparmor"
)

// beyondDocker has the reason for each thing that our profile allows, and the template of Docker's library does not.
var beyondDocker = map[string]string{
	"unix": "the template's ABI 3.0 has it within network, but a machine may lack that ABI",

	"signal send steppe-default//&unconfined":     stackedLabel,
	"signal receive steppe-default//&unconfined":  stackedLabel,
	"ptrace read steppe-default//&unconfined":     stackedLabel,
	"ptrace readby steppe-default//&unconfined":   stackedLabel,
	"ptrace trace steppe-default//&unconfined":    stackedLabel,
	"ptrace tracedby steppe-default//&unconfined": stackedLabel,
}

const stackedLabel = "these are the container's own processes, on a kernel that stacks the profile on their earlier label"

// samplePaths has a file of each kind that the profiles tell apart.
var samplePaths = strings.Fields(`
	/proc/kcore /proc/sysrq-trigger /proc/mtrr /proc/slabinfo /proc/swaps /proc/irq/1/smp_affinity /proc/fs/nfsd/exports /proc/bus/pci/devices
	/proc/scsi/scsi /proc/sysvipc/shm /proc/acpi/wakeup /proc/tty/drivers /proc/1/oom_score_adj /proc/4321/attr/current /proc/12/net/dev
	/proc/sys/vm/drop_caches /proc/sys/fs/binfmt_misc/register /proc/sys/net/ipv4/ip_forward /proc/sys/kernel/core_pattern
	/proc/sys/kernel/modprobe /proc/sys/kernel/sysrq /proc/sys/kernel/sem /proc/sys/kernel/shmmax /proc/sys/kernel/keys/maxkeys
	/sys/kernel/uevent_helper /sys/kernel/security/apparmor/.load /sys/kernel/debug/tracing/trace /sys/firmware/efi/efivars/Boot
	/sys/devices/virtual/powercap/intel-rapl/enabled /sys/devices/system/cpu/online /sys/fs/bpf/map /sys/fs/cifs/debug /sys/fs/fuse/connections/1
	/sys/fs/cgroup/memory.max /sys/module/kvm/uevent /sys/power/state`)

// policy is the rules of a profile, taken apart into single permissions.
type policy struct {
	allows, denies []string
	deniedPaths    map[*regexp.Regexp]string
}

func parsePolicy(text string) policy {
	p := policy{deniedPaths: map[*regexp.Regexp]string{}}
	withPeer := regexp.MustCompile(`^(\w+) \((.*)\) peer="?([^"]*)"?$`)
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		rule, isRule := strings.CutSuffix(strings.TrimSpace(strings.ReplaceAll(line, "@{PROC}", "/proc")), ",")
		denied, isDenial := strings.CutPrefix(rule, "deny ")
		switch m := withPeer.FindStringSubmatch(rule); {
		case !isRule || strings.HasPrefix(rule, "abi "):
		case isDenial && strings.HasPrefix(denied, "/"):
			glob, modes, _ := strings.Cut(denied, " ")
			pattern := strings.NewReplacer("**", ".*", "*", "[^/]*", "?", "[^/]", "{", "(", "}", ")", ",", "|").Replace(glob)
			p.deniedPaths[regexp.MustCompile("^"+pattern+"$")] = modes
		case isDenial:
			p.denies = append(p.denies, denied)
		case m != nil:
			for access := range strings.SplitSeq(m[2], ",") {
				p.allows = append(p.allows, m[1]+" "+strings.TrimSpace(access)+" "+m[3])
			}
		default:
			p.allows = append(p.allows, rule)
		}
	}
	for _, path := range samplePaths {
		for glob, modes := range p.deniedPaths {
			for _, mode := range modes {
				if glob.MatchString(path) {
					p.denies = append(p.denies, path+" "+string(mode))
				}
			}
		}
	}
	return p
}

// dockersProfile returns what the library would load into the kernel.
func dockersProfile(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "apparmor_parser"), []byte("#!/bin/sh\nexec /bin/cat >\"$0.text\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if err := apparmor.InstallDefault(defaultProfile); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "apparmor_parser.text"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestAppArmorAllowsNoMoreThanDocker(t *testing.T) {
	ours, dockers := parsePolicy(profileText(fstest.MapFS{}, unconfined)), parsePolicy(dockersProfile(t))
	for _, known := range []string{"network alg", "mount", "/proc/sys/kernel/core_pattern w", "/sys/firmware/efi/efivars/Boot r"} {
		if !slices.Contains(dockers.denies, known) {
			t.Fatalf("the template is misread: it does not deny %q, but only %q", known, dockers.denies)
		}
	}
	for _, denied := range dockers.denies {
		if !slices.Contains(ours.denies, denied) && beyondDocker[denied] == "" {
			t.Errorf("Docker denies %q, and our profile does not", denied)
		}
	}
	for _, allowed := range ours.allows {
		if !slices.Contains(dockers.allows, allowed) && beyondDocker[allowed] == "" {
			t.Errorf("our profile allows %q, and Docker's does not", allowed)
		}
	}
}
