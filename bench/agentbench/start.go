package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// ownBridge keeps a second agent out of the way of the first.
const ownBridge = `client {
  bridge_network_name   = "steppe1"
  bridge_network_subnet = "172.27.64.0/20"
}
`

// containers times starts beside podman and the last release, with the same image.
func (m *measurer) containers(ctx context.Context) error {
	for _, measure := range []func(context.Context) error{m.prepareContainers, m.singleStarts, m.bursts, m.perTask} {
		if err := measure(ctx); err != nil {
			return err
		}
	}
	return nil
}

// singleStarts times one container after the other, in turns with podman.
func (m *measurer) singleStarts(ctx context.Context) error {
	if err := run1(ctx, "podman", "pull", "-q", "--tls-verify=false", m.images.sleep); err != nil {
		return err
	}
	var ours, theirs []time.Duration
	for range warmUps + m.size.submissions {
		job := m.sleeper(1)
		took, err := m.submit(ctx, job)
		if err := errors.Join(err, m.remove(ctx, job.ID)); err != nil {
			return err
		}
		ours = append(ours, took)
		if took, err = m.podmanRun(ctx); err != nil {
			return err
		}
		theirs = append(theirs, took)
	}
	row("container, submit → running", median(ours[warmUps:]), "ms")
	row("podman run -d", median(theirs[warmUps:]), "ms")
	return nil
}

// podmanRun times the start of a container without a network, and removes it.
func (m *measurer) podmanRun(ctx context.Context) (time.Duration, error) {
	name := fmt.Sprint("steppe-bench-", os.Getpid())
	began := time.Now()
	// podman's default ulimits exceed what a confined root may grant, and crun does not support hybrid cgroups.
	err := run1(ctx, "podman", "--runtime=runc", "run", "-d", "--pull=never", "--network=none", "--name="+name,
		"--ulimit=nofile=1024:1024", "--ulimit=nproc=1024:1024", m.images.sleep)
	return time.Since(began), errors.Join(err, run1(context.WithoutCancel(ctx), "podman", "rm", "-f", "-t", "0", name))
}

// bursts times one job of many containers, in turns with the last release if that was built.
func (m *measurer) bursts(ctx context.Context) error {
	binaries := []string{m.agent.bin}
	if _, err := os.Stat(m.released); err == nil {
		binaries = append(binaries, m.released)
	}
	took := make([][]time.Duration, len(binaries))
	for range m.size.bursts {
		for i, binary := range binaries {
			d, err := m.burst(ctx, binary)
			if err != nil {
				return fmt.Errorf("%s: %w", binary, err)
			}
			took[i] = append(took[i], d)
		}
	}
	row(fmt.Sprintf("%d containers of one job running", m.size.tasks), median(took[0]), "ms")
	if len(took) > 1 {
		row("last release, the same", median(took[1]), "ms")
	}
	return nil
}

// burst uses a new agent, so that neither build has a history. One container runs before, which pulls the image.
func (m *measurer) burst(ctx context.Context, binary string) (_ time.Duration, err error) {
	a, err := startAgent(ctx, binary, false, ownBridge)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, a.stop()) }()
	turn := &measurer{agent: a, images: m.images}
	first, many := turn.sleeper(1), turn.sleeper(m.size.tasks)
	if _, err := turn.submit(ctx, first); err != nil {
		return 0, err
	}
	took, err := turn.submit(ctx, many)
	return took, errors.Join(err, turn.remove(ctx, many.ID), turn.remove(ctx, first.ID))
}
