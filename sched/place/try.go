package place

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/numa"
)

// Amounts are the resources that a node has or an instance requests. CPU is in MHz, Memory and Disk in MB.
type Amounts struct {
	CPU, Memory, Disk int64
	Cores             int
}

// CountFits counts the nodes on which an instance currently fits, and returns the one with the lowest ID as an example. It reserves nothing.
func (b *Board) CountFits(a *Ask) (nodes int, example *model.Node) {
	k := b.checker(a)
	k.scan(func(row int32) {
		nodes++
		if n := b.node(row); example == nil || n.ID < example.ID {
			example = n
		}
	})
	return nodes, example
}

// MostFree looks at the nodes on which an instance fits, and returns the one with the largest free amount of a
// resource, together with that amount. For cores, the amount is the number that can still be reserved. The node is
// nil if none fits.
func (b *Board) MostFree(a *Ask, dimension string) (left int64, on *model.Node) {
	k := b.checker(a)
	k.scan(func(row int32) {
		n, v := b.node(row), b.left(row, dimension)
		if on == nil || v > left || v == left && n.ID < on.ID {
			left, on = v, n
		}
	})
	return left, on
}

// CountUnready counts the nodes on which an instance would fit if they accepted new work. It returns one of them
// as an example, with the reason why that node accepts none.
func (b *Board) CountUnready(a *Ask) (nodes int, example *model.Node, why string) {
	k := b.checker(a)
	for row := range int32(b.fleet.rows()) {
		c, i := b.fleet.at(row)
		if c.info[i] == nil || c.unready[i] == "" || k.class(c, i).verdict.kind != kindFits ||
			k.checkNode(row, c.info[i].node) != "" || c.fit(i, &k.need) != "" || b.lacksVolume(k.ask, c.info[i].node) != "" {
			continue
		}
		nodes++
		if n := c.info[i].node; example == nil || n.ID < example.ID {
			example = n
			why = c.unready[i]
		}
	}
	return nodes, example, why
}

// Shortage returns a node on which an instance would fit if it had not run out of disk or memory, or nil. It picks the lowest ID.
func (b *Board) Shortage(a *Ask) (example *model.Node) {
	k := b.checker(a)
	for row := range int32(b.fleet.rows()) {
		c, i := b.fleet.at(row)
		if c.info[i] == nil || c.unready[i] != "" {
			continue
		}
		if v := k.class(c, i).verdict; !isShortage(k.reasons[v.reason].text) {
			continue
		}
		n := c.info[i].node
		if k.checkNode(row, n) == "" && b.lacksVolume(k.ask, n) == "" && (example == nil || n.ID < example.ID) {
			example = n
		}
	}
	return example
}

func (b *Board) node(row int32) *model.Node {
	c, i := b.fleet.at(row)
	return c.info[i].node
}

func (b *Board) left(row int32, dimension string) int64 {
	c, i := b.fleet.at(row)
	switch dimension {
	case DimCPU:
		return c.freeCPU[i]
	case DimMemory:
		return c.freeMemory[i]
	case DimDisk:
		return c.freeDisk[i]
	case DimCores:
		free := len(c.info[i].cores) - numa.InUse(c.info[i].cores, c.cores(i))
		if mhz := c.info[i].coreMHz; mhz > 0 {
			free = min(free, int(max(0, c.freeCPU[i])/mhz))
		}
		return int64(free)
	}
	return 0
}

// Needs returns the resources that one instance requests.
func (a *Ask) Needs() Amounts {
	return Amounts{CPU: a.CPU, Memory: a.Memory, Disk: a.Disk, Cores: a.Cores}
}

// WithoutNUMA returns a copy of the requirements without NUMA affinities, or nil if there are none.
func (a *Ask) WithoutNUMA() *Ask {
	next := *a
	next.numaAsks = nil
	if !numa.Require(a.numaAsks) {
		return nil
	}
	return &next
}

// With returns a copy of the requirements with different resource amounts.
func (a *Ask) With(n Amounts) *Ask {
	next := *a
	next.CPU = n.CPU
	next.Cores = n.Cores
	next.Memory, next.measured = n.Memory, min(a.measured, n.Memory)
	next.Disk = n.Disk
	next.numaAsks = numa.AtMost(a.numaAsks, n.Cores)
	return &next
}
