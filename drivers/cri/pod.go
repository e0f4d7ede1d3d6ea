package cri

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/manager"
	"github.com/opencontainers/runc/libcontainer/configs"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/cri/podnet"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

// Labels of pods and containers. They are all that a sweep needs.
const (
	labelOwner   = "io.steppe.owner"
	labelAlloc   = "io.steppe.alloc"
	labelCgroup  = "io.steppe.cgroup"  // of a pod
	labelNetwork = "io.steppe.network" // of a pod: the path of its namespace
	labelTask    = "io.steppe.task"    // of a container: its task's ID
	labelControl = "io.steppe.control" // of a container: the control directory of its follower's shim
	// A container's limits, whose sums are those of its pod. 0 is no limit.
	labelMemory    = "io.steppe.memory"
	labelShares    = "io.steppe.shares"
	labelProcesses = "io.steppe.processes"
)

const (
	// sandboxBytes is the memory that a pod may use beyond that of its tasks, for the kernel of a sandbox.
	sandboxBytes = 128 << 20
	// sandboxProcesses is the same for processes and threads.
	sandboxProcesses = 128
	// sweepPause is the interval of sweeps, and sweepTimeout bounds one.
	sweepPause   = 30 * time.Second
	sweepTimeout = 2 * time.Minute
)

// pod is the sandbox that a task needs.
type pod struct {
	config  *api.PodSandboxConfig
	handler string
	id      string // "" until it has been found or started
}

// podOf describes a task's pod. Its cgroup's name tells it from the allocation's other pods, and from those of other agents.
func (d *Driver) podOf(c *plugins.TaskConfig, f *container.Foreign, handler string, systemd bool) *pod {
	cfg := f.Spec.Config
	network := cfg.Namespaces.PathOf(configs.NEWNET)
	key := shortHash(handler, network, cfg.Hostname, cfg.Sysctl, f.Privileged, f.HostPID, f.HostIPC)
	parent := d.Tree().PodParent(c.AllocID, d.owner+key, systemd)
	config := &api.PodSandboxConfig{
		Metadata:     &api.PodSandboxMetadata{Name: c.AllocID, Namespace: "steppe", Uid: rand.Text()},
		LogDirectory: c.AllocDir,
		Labels:       map[string]string{labelOwner: d.owner, labelAlloc: c.AllocID, labelCgroup: parent, labelNetwork: network},
		Linux: &api.LinuxPodSandboxConfig{
			CgroupParent: parent, Sysctls: cfg.Sysctl,
			SecurityContext: &api.LinuxSandboxSecurityContext{NamespaceOptions: namespacesOf(f), Privileged: f.Privileged},
		},
	}
	if network != "" {
		config.Hostname = cfg.Hostname
	}
	return &pod{config: config, handler: handler}
}

// open finds or starts a pod, and raises its limits by those in the labels of a new container.
func (d *Driver) open(ctx context.Context, p *pod, added map[string]string) error {
	labels := p.config.Labels
	found, err := d.runtime.ListPodSandbox(ctx, &api.ListPodSandboxRequest{Filter: &api.PodSandboxFilter{
		LabelSelector: labels, State: &api.PodSandboxStateValue{State: api.PodSandboxState_SANDBOX_READY},
	}})
	if err != nil {
		return failed("list its pods", err)
	}
	members := []map[string]string{added}
	if len(found.Items) > 0 {
		p.id, p.config.Metadata = found.Items[0].Id, found.Items[0].Metadata
		running, err := d.containers(ctx, p.id)
		if err != nil {
			return err
		}
		for _, c := range running {
			members = append(members, c.Labels)
		}
	} else if podnet.Lent(labels[labelNetwork]) != "" {
		return plugins.Recoverable(errors.New("the group's network belongs to the sandbox of another task: " +
			"give all its tasks the same hostname, sysctl, privileged, pid_mode and ipc_mode"))
	}
	if err := limit(labels[labelCgroup], members); err != nil {
		return plugins.Recoverable(fmt.Errorf("the pod's control group: %w", err))
	}
	if p.id != "" {
		return nil
	}
	err = d.run(ctx, p)
	if p.id == "" { // no sweep would find the cgroup
		err = errors.Join(err, removeCgroup(labels[labelCgroup]))
	}
	return err
}

// run starts a pod's sandbox, in the network that Steppe has made for it.
func (d *Driver) run(ctx context.Context, p *pod) (err error) {
	taken := func() bool { return true }
	if network := p.config.Labels[labelNetwork]; network != "" {
		if taken, err = podnet.Offer(p.config.Metadata.Uid, network); err != nil {
			return err
		}
	}
	started, err := d.runtime.RunPodSandbox(ctx, &api.RunPodSandboxRequest{Config: p.config, RuntimeHandler: p.handler})
	p.id = started.GetPodSandboxId()
	if !taken() && err == nil {
		return errors.New("the runtime has put the pod into a network of its own: its first CNI network must have the type steppe")
	}
	return failed("start the pod", err)
}

func (d *Driver) containers(ctx context.Context, podID string) ([]*api.Container, error) {
	list, err := d.runtime.ListContainers(ctx, &api.ListContainersRequest{Filter: &api.ContainerFilter{PodSandboxId: podID}})
	return list.GetContainers(), failed("list its containers", err)
}

// managerOf returns the manager of a pod's cgroup, which is a path or a slice of systemd.
func managerOf(parent string) (cgroups.Manager, error) {
	c := &cgroups.Cgroup{Path: parent, Resources: &cgroups.Resources{SkipDevices: true}}
	if !path.IsAbs(parent) {
		c.Path, c.Name, c.Systemd = "", parent, true
		c.Parent = parent[:strings.IndexByte(parent, '-')] + ".slice"
	}
	return manager.New(c)
}

// limit makes a pod's cgroup, with the sums of its containers' limits. A sandbox runs all containers in one process, which only
// these limits hold. CRI has no limit on a container's processes.
func limit(parent string, containers []map[string]string) error {
	sum := func(label string, total int64) int64 {
		for _, labels := range containers {
			n, _ := strconv.ParseInt(labels[label], 10, 64)
			if n <= 0 {
				return -1
			}
			total += n
		}
		return total
	}
	r := &cgroups.Resources{SkipDevices: true, Memory: sum(labelMemory, sandboxBytes), PidsLimit: new(sum(labelProcesses, sandboxProcesses))}
	if shares := sum(labelShares, 0); shares > 0 && cgroups.IsCgroup2UnifiedMode() {
		r.CpuWeight = cgroup.WeightOfShares(shares)
	} else if shares > 0 {
		r.CpuShares = uint64(shares)
	}
	m, err := managerOf(parent)
	if err != nil {
		return err
	}
	if err := m.Apply(-1); err != nil {
		return err
	}
	return m.Set(r)
}

func removeCgroup(parent string) error {
	m, err := managerOf(parent)
	if err != nil {
		return err
	}
	return m.Destroy()
}

// pods lists this agent's pods that have the given labels.
func (d *Driver) pods(ctx context.Context, labels map[string]string) ([]*api.PodSandbox, error) {
	selector := map[string]string{labelOwner: d.owner}
	maps.Copy(selector, labels)
	list, err := d.runtime.ListPodSandbox(ctx, &api.ListPodSandboxRequest{Filter: &api.PodSandboxFilter{LabelSelector: selector}})
	return list.GetItems(), failed("list its pods", err)
}

// tidy removes an allocation's containers that no follower stands for, and the pods that are then empty. The caller holds the
// allocation's lock.
func (d *Driver) tidy(ctx context.Context, allocID string) error {
	pods, err := d.pods(ctx, map[string]string{labelAlloc: allocID})
	for _, p := range pods {
		err = errors.Join(err, d.tidyPod(ctx, p))
	}
	return err
}

func (d *Driver) tidyPod(ctx context.Context, p *api.PodSandbox) error {
	all, err := d.containers(ctx, p.Id)
	if err != nil {
		return err
	}
	inUse := false
	for _, c := range all {
		if d.followed(c) {
			inUse = true
			continue
		}
		if _, err := d.runtime.RemoveContainer(ctx, &api.RemoveContainerRequest{ContainerId: c.Id}); unlessGone(err) != nil {
			return failed("remove a container", err)
		}
	}
	if inUse {
		return nil
	}
	return d.removePod(ctx, p)
}

// removePod removes a pod with its containers.
func (d *Driver) removePod(ctx context.Context, p *api.PodSandbox) error {
	if _, err := d.runtime.StopPodSandbox(ctx, &api.StopPodSandboxRequest{PodSandboxId: p.Id}); unlessGone(err) != nil {
		return failed("stop a pod", err)
	}
	// The pod goes last, because its labels lead to the rest.
	if err := errors.Join(podnet.Reclaim(p.Labels[labelNetwork]), removeCgroup(p.Labels[labelCgroup])); err != nil {
		return err
	}
	_, err := d.runtime.RemovePodSandbox(ctx, &api.RemovePodSandboxRequest{PodSandboxId: p.Id})
	return failed("remove a pod", unlessGone(err))
}

// followed reports whether a container's follower runs, or may. The agent need not have recovered its task yet.
func (d *Driver) followed(c *api.Container) bool {
	if t, err := d.Get(c.Labels[labelTask]); err == nil {
		_, over := t.Shim.Exited()
		return !over
	}
	held, err := shim.Load(c.Labels[labelControl])
	if err != nil {
		return !errors.Is(err, shim.ErrNoTask)
	}
	defer held.Release()
	_, over := held.Exited()
	return !over
}

// tidyAlloc is tidy with the lock.
func (d *Driver) tidyAlloc(ctx context.Context, allocID string) error {
	unlock, err := d.allocs.Lock(ctx, allocID)
	if err != nil {
		return err
	}
	defer unlock()
	return d.tidy(ctx, allocID)
}

// keepSweeping removes what has been left while the runtime, the driver or the machine was down.
func (d *Driver) keepSweeping(ctx context.Context) {
	for pause := time.Duration(0); wake.Sleep(ctx, pause); {
		pause = sweepPause
		if reached, err := d.sweep(ctx); !reached {
			pause = probePause // the fingerprint tells why
		} else if err != nil && ctx.Err() == nil {
			slog.Warn("cannot remove unused pods and images from the runtime", "error", err)
		}
	}
}

func (d *Driver) sweep(ctx context.Context) (reached bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	pods, err := d.pods(ctx, nil)
	if err != nil {
		return false, err
	}
	for _, p := range pods {
		if time.Since(time.Unix(0, p.CreatedAt)).Abs() > sweepPause { // the runtime may still be starting one for an earlier driver
			err = errors.Join(err, d.tidyAlloc(ctx, p.Labels[labelAlloc]))
		}
	}
	return true, errors.Join(err, d.pruneCopies(ctx))
}
