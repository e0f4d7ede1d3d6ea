// Package podnet gives a pod of another runtime a network that Steppe has made.
//
// CRI cannot be given a network namespace: the runtime makes one, and passes its path to a CNI program. This package is that
// program. It mounts Steppe's namespace over the path, so the sandbox starts in a finished network, of whichever plugin.
//
// A sandbox with a network stack of its own, such as gVisor's, takes the interface away from the kernel; see Lend.
package podnet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
)

// offers is the directory with a link to the namespace of each pod that is being started, by the pod's UID. Only root can write
// there, whereas an annotation with the path could also come from a user of a kubelet.
var offers = "/run/steppe-pods"

// Offer names the namespace for the pod with a UID, which is about to be started. Afterwards, taken reports whether the runtime
// has called the CNI program.
func Offer(uid, namespace string) (taken func() bool, err error) {
	link := filepath.Join(offers, uid)
	if err := os.MkdirAll(offers, 0o700); err != nil {
		return nil, err
	}
	return func() bool { return errors.Is(os.Remove(link), os.ErrNotExist) }, os.Symlink(namespace, link)
}

// Main runs the CNI program, if a runtime has called this binary as one.
func Main(args []string) (handled bool) {
	if len(args) != 1 || os.Getenv("CNI_COMMAND") == "" {
		return false
	}
	if !serve(os.Getenv, os.Stdin, os.Stdout) {
		os.Exit(1)
	}
	return true
}

// otherFailure is the first error code that CNI leaves to its programs.
const otherFailure = 100

// serve answers one call of the CNI protocol, and reports whether it has succeeded.
func serve(getenv func(string) string, in io.Reader, out io.Writer) bool {
	var config struct{ CNIVersion string }
	err := json.NewDecoder(in).Decode(&config)
	answer := map[string]any{"cniVersion": config.CNIVersion}
	switch command := getenv("CNI_COMMAND"); {
	case command == "VERSION":
		answer["supportedVersions"] = []string{"0.3.0", "0.3.1", "0.4.0", "1.0.0"}
		err = nil
	case err != nil:
	case command == "ADD":
		var address string
		address, err = cover(getenv("CNI_NETNS"), getenv("CNI_ARGS"))
		answer["interfaces"] = []any{map[string]any{"name": getenv("CNI_IFNAME"), "sandbox": getenv("CNI_NETNS")}}
		answer["ips"] = []any{map[string]any{"version": "4", "interface": 0, "address": address}}
	case command == "DEL":
		err = uncover(getenv("CNI_NETNS"))
	}
	if err != nil {
		answer = map[string]any{"cniVersion": config.CNIVersion, "code": otherFailure, "msg": err.Error()}
	}
	return json.NewEncoder(out).Encode(answer) == nil && err == nil
}

// cover mounts the offered namespace over the runtime's, and returns its address. Runtimes insist on one, so a network
// without any has that of its loopback.
func cover(path, args string) (address string, err error) {
	_, uid, _ := strings.Cut(";"+args, ";K8S_POD_UID=")
	uid, _, _ = strings.Cut(uid, ";")
	link := filepath.Join(offers, filepath.Base(uid))
	namespace, err := os.Readlink(link)
	if err != nil {
		return "", errors.New("this pod is not Steppe's: the CNI program steppe connects no others")
	}
	address = "127.0.0.1/8"
	err = netns.Within(namespace, func() error {
		if list := addresses(); len(list) > 0 {
			address = list[0].IPNet.String()
		}
		return nil
	})
	if err != nil {
		return "", fmt.Errorf("the runtime must see the same mounts as Steppe's agent: %w", err)
	}
	if err := unix.Mount(namespace, path, "", unix.MS_BIND, ""); err != nil {
		return "", &os.PathError{Op: "mount", Path: path, Err: err}
	}
	return address, os.Remove(link)
}

// uncover undoes cover, so that the runtime finds its own namespace to remove. Runtimes call it repeatedly, and also without a path.
func uncover(path string) error {
	if !netns.Exists(path) {
		return nil
	}
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	stacked, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if err != nil || len(stacked) < 2 {
		return err
	}
	// containerd has just had the CNI program loopback take that interface down, but the network outlives the pod.
	up := netns.Within(path, func() error { return netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback}}) })
	return errors.Join(up, os.NewSyscallError("umount", unix.Unmount(path, unix.MNT_DETACH)))
}
