package upgrade

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
)

// rebootRequired reports whether the machine needs a reboot. Not every distribution writes the file that says so.
func rebootRequired() bool {
	var name unix.Utsname
	var up unix.Timespec
	if durable.Exists("/run/reboot-required") {
		return true
	}
	if unix.Uname(&name) != nil || unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) != nil {
		return false
	}
	now := time.Now()
	return hasNewKernel(installedKernels("/"), unix.ByteSliceToString(name.Release[:]), now.Add(-time.Duration(up.Nano())), now)
}

// kernel is an installed image.
type kernel struct {
	release   string // as uname -r prints it
	installed time.Time
}

// hasNewKernel reports whether a kernel was installed since the boot that is no older than the running one, which it may have replaced.
// One that was there at the boot does not count: the boot loader has passed it over, and would do so again.
func hasNewKernel(all []kernel, running string, boot, now time.Time) bool {
	if !slices.ContainsFunc(all, func(k kernel) bool { return k.release == running }) {
		return false // the kernel is that of a host, as in a container
	}
	return slices.ContainsFunc(all, func(k kernel) bool {
		sinceBoot := k.installed.After(boot) && !k.installed.After(now) // a time in the future would be after every boot
		return sinceBoot && slices.Compare(releaseNumbers(k.release), releaseNumbers(running)) >= 0
	})
}

// releaseNumbers returns the numbers before the first letter of a release: 5, 14, 0 and 427 for 5.14.0-427.el9.x86_64.
func releaseNumbers(release string) (numbers []int) {
	if i := strings.IndexFunc(release, unicode.IsLetter); i >= 0 {
		release = release[:i]
	}
	for digits := range strings.FieldsFuncSeq(release, func(c rune) bool { return !unicode.IsDigit(c) }) {
		n, _ := strconv.Atoi(digits) // too large a number becomes the largest
		numbers = append(numbers, n)
	}
	return numbers
}

// installedKernels lists the images that packages have put below a root: in /boot on Debian and Ubuntu, and beside the modules on
// Fedora and RHEL.
func installedKernels(root string) (all []kernel) {
	for _, place := range [][2]string{{"boot/vmlinuz-", ""}, {"boot/vmlinux-", ""}, {"lib/modules/", "/vmlinuz"}} {
		before, after := strings.TrimSuffix(root, "/")+"/"+place[0], place[1]
		paths, _ := filepath.Glob(before + "*" + after) // the pattern is valid
		for _, path := range paths {
			var s unix.Statx_t
			if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_CTIME, &s) != nil {
				continue
			}
			at := s.Btime // the time of modification is that of the package's build, and a chmod moves that of the last change
			if s.Mask&unix.STATX_BTIME == 0 {
				at = s.Ctime
			}
			all = append(all, kernel{path[len(before) : len(path)-len(after)], time.Unix(at.Sec, int64(at.Nsec))})
		}
	}
	return all
}
