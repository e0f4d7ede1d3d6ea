package main

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/model/mesh"
)

// joining measures the cost of a node registering and joining the cluster's network, until all other nodes know of it.
func (m *measurer) joining(ctx context.Context) error {
	err := await(ctx, "the network is on", func() error { // the servers first have to raise the feature level
		_, err := m.cluster.servers[0].api.Network().Set(ctx, mesh.Config{Mode: mesh.On})
		return err
	})
	if err != nil {
		return err
	}
	if err := m.join(ctx, 0, m.nodes); err != nil {
		return err
	}
	time.Sleep(m.steady / 2)
	resting, rested, err := m.spent(func() error {
		time.Sleep(m.steady)
		return nil
	})
	if err != nil {
		return err
	}
	before := m.sent()
	cpu, took, err := m.spent(func() (err error) {
		for i := m.nodes; err == nil && i < m.nodes+m.joins; i++ {
			err = m.join(ctx, i, i+1)
		}
		return err
	})
	if err != nil {
		return err
	}
	name, joins := fmt.Sprintf("joining %d, ", m.nodes), float64(m.joins)
	bytes := float64(m.sent()-before) / joins
	row(name+"sent", bytes/1000, 0, "kB")
	row(name+"sent by node", bytes/(float64(m.nodes)+joins/2), 0, "B")
	row(name+"processor time", (cpu-resting*took/rested)*1000/joins, 0, "ms")
	row(name+"known to all", took*1000/joins, 0, "ms")
	return nil
}

// join starts some more nodes, and waits until all know each other.
func (m *measurer) join(ctx context.Context, from, to int) error {
	m.fleet.Start(m.fleet.Nodes[from:to]...)
	return await(ctx, "all nodes know each other", func() error {
		for i, n := range m.fleet.Nodes[:to] {
			if peers := n.Seen().Peers; peers < to {
				return fmt.Errorf("node %d knows %d of %d\n%s", i, peers, to, m.ended.take())
			}
		}
		return nil
	})
}

// spent returns the servers' processor time during some work, and its duration, in seconds.
func (m *measurer) spent(work func() error) (cpu, took float64, err error) {
	_, before, err := m.cluster.usage()
	if err != nil {
		return 0, 0, err
	}
	start := time.Now()
	if err := work(); err != nil {
		return 0, 0, err
	}
	took = time.Since(start).Seconds()
	_, after, err := m.cluster.usage()
	return (after - before).Seconds(), took, err
}

// sent adds up the bytes of the catalogue that the nodes have got.
func (m *measurer) sent() (bytes int) {
	for _, n := range m.fleet.Nodes {
		bytes += n.Seen().Bytes
	}
	return bytes
}
