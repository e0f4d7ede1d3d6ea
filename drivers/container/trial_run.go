package container

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// trialArg is the first argument of this program in the container of TrialRun. Any others are names to resolve.
	trialArg  = "__trial"
	trialTask = "trial"
	// trialHost is the name of the node's own name server, so resolving it needs no internet.
	trialHost     = "ns.steppe."
	trialPatience = 20 * time.Second
)

// Like the launcher, the trial's program runs before main, so every binary that can call TrialRun has it.
func init() {
	if len(os.Args) < 2 || os.Args[1] != trialArg {
		return
	}
	if label, mode := ownLabel(); mode == "enforce" {
		fmt.Println(label)
	}
	if faults := tryInside(os.Args[2:]); len(faults) > 0 {
		fmt.Fprintln(os.Stderr, strings.Join(faults, "; "))
		os.Exit(1)
	}
	os.Exit(0)
}

// Confinement says how AppArmor has confined the container of TrialRun. It is empty on a machine without AppArmor.
type Confinement struct {
	// Label is the enforced label, as the container has read it.
	Label string
	// Problem says why there is none.
	Problem string
}

// TrialRun runs this program in a container with a task's default settings, whose files are below allocDir. There it signals
// its child, uses a Unix socket and, unless network is nil, resolves a name. An AppArmor profile that is loaded stays as it is,
// so the result holds for the containers that are running.
func TrialRun(ctx context.Context, allocDir string, network *plugins.NetworkStatus) (Confinement, error) {
	return New(Name).trialRun(ctx, allocDir, network)
}

func (d *Driver) trialRun(ctx context.Context, allocDir string, network *plugins.NetworkStatus) (found Confinement, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialPatience)
	defer cancel()
	if err := oci.Usable(d.name, d.Tree()); err != nil {
		return found, err
	}
	dir, err := scratchDir(allocDir)
	if err != nil {
		return found, err
	}
	defer os.RemoveAll(dir)
	d.Set = tasks.NewSet(d.name, d.Tree(), nil) // there is no image to release afterwards
	id := "doctor-" + rand.Text()
	c := &plugins.TaskConfig{
		ID: id + "/" + trialTask + "/1", Name: trialTask, AllocID: id, AllocDir: dir,
		Logs:             &plugins.LogRotation{Dir: dir, Name: trialTask, MaxFiles: 1, MaxBytes: 1 << 20},
		NetworkIsolation: &plugins.NetworkIsolation{Mode: plugins.NetNone},
	}
	if network != nil {
		c.NetworkIsolation, c.DNS = &plugins.NetworkIsolation{Mode: plugins.NetGroup, Path: network.Path}, network.DNS
	}
	if _, err := d.Start(ctx, c, func() (*tasks.Plan, error) { return d.planTrial(c) }); err != nil {
		return found, fmt.Errorf("a container does not start: %w", err)
	}
	defer func() { err = errors.Join(err, d.DestroyTask(context.WithoutCancel(ctx), c.ID, true)) }()
	exit, err := d.WaitTask(ctx, c.ID)
	if err != nil {
		return found, fmt.Errorf("a container has not finished its test within %v: %w", trialPatience, err)
	}
	output := func(stream string) string {
		text, _ := os.ReadFile(filepath.Join(dir, trialTask+"."+stream+".0")) // there may be no output
		line, _, _ := strings.Cut(string(text), "\n")
		return line
	}
	found.Label = output("stdout")
	if d.appArmor.enabled() && found.Label == "" {
		found.Problem = "the profile " + defaultProfile + " is not enforced: see aa-status"
		if _, err := d.appArmor.loadDefault(); err != nil {
			found.Problem = err.Error()
		}
	}
	if exit.ExitCode != 0 || exit.Signal != 0 || exit.Err != "" {
		return found, fmt.Errorf("in a container, %s", cmp.Or(output("stderr"), fmt.Sprintf("the test has ended with exit code %d", exit.ExitCode)))
	}
	return found, nil
}

func (d *Driver) planTrial(c *plugins.TaskConfig) (*tasks.Plan, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	for _, dir := range []string{"layer", "alloc", trialTask + "/local", trialTask + "/secrets", trialTask + "/private"} {
		if err := os.MkdirAll(filepath.Join(c.AllocDir, dir), 0o755); err != nil {
			return nil, err
		}
	}
	p := &planner{conf: defaults(), appArmor: d.appArmor, c: c, t: &taskConfig{}, plan: d.NewPlan(c, false)}
	p.image = &image.Image{Layers: []string{filepath.Join(c.AllocDir, "layer")}, Config: image.Config{Cmd: []string{"/steppe", trialArg}}}
	if c.NetworkIsolation.Path != "" {
		p.image.Config.Cmd = append(p.image.Config.Cmd, trialHost)
	}
	p.own = append(p.own, oci.Bind(program, "/steppe", true))
	for _, dir := range []string{"/lib", "/lib64", "/usr/lib", "/usr/lib64"} {
		if source, err := filepath.EvalSymlinks(dir); err == nil && isDynamic() {
			p.own = append(p.own, oci.Bind(source, dir, true))
		}
	}
	return p.plan, p.make(d)
}

// isDynamic reports whether this program needs the machine's libraries, as it does after go install.
func isDynamic() bool {
	const loaderAddress = 7  // AT_BASE
	vector, _ := unix.Auxv() // Linux always has one
	return slices.ContainsFunc(vector, func(pair [2]uintptr) bool { return pair[0] == loaderAddress && pair[1] != 0 })
}

// tryInside does what databases need and security modules have been seen to deny. It returns what has failed.
func tryInside(hosts []string) (faults []string) {
	try := func(what string, err error) {
		if err != nil {
			faults = append(faults, fmt.Sprintf("a process cannot %s (%v)", what, err))
		}
	}
	try("signal its child", signalChild())
	try("use a Unix socket", useUnixSocket())
	ctx, cancel := context.WithTimeout(context.Background(), trialPatience/2)
	defer cancel()
	for _, host := range hosts {
		_, err := (&net.Resolver{PreferGo: true}).LookupNetIP(ctx, "ip4", host)
		try("resolve a name", err)
	}
	return faults
}

func signalChild() error {
	child := exec.Command(os.Args[0], entry.PauseArg)
	if err := child.Start(); err != nil {
		return err
	}
	if err := child.Process.Signal(unix.SIGTERM); err != nil {
		return err // the child ends with the container
	}
	_, err := child.Process.Wait()
	return err
}

func useUnixSocket() error {
	listener, err := net.Listen("unix", "/trial.sock")
	if err != nil {
		return err
	}
	defer listener.Close()
	client, err := net.Dial("unix", listener.Addr().String())
	if err != nil {
		return err
	}
	defer client.Close()
	server, err := listener.Accept()
	if err != nil {
		return err
	}
	defer server.Close()
	if _, err := client.Write([]byte{0}); err != nil {
		return err
	}
	_, err = server.Read(make([]byte, 1))
	return err
}
