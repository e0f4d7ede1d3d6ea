package model

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// NUMA affinities of a task's cores.
const (
	NUMANone    = "none"
	NUMAPrefer  = "prefer"  // use one NUMA node if the chosen machine has one with enough free cores
	NUMARequire = "require" // all on one NUMA node
)

// NUMAAffinities lists the valid affinities.
func NUMAAffinities() []string { return []string{NUMANone, NUMAPrefer, NUMARequire} }

// Node attributes that describe the NUMA topology.
const (
	numaCountAttr  = "numa.node.count"
	numaAttrPrefix = "numa.node"
	numaAttrSuffix = ".cores"
)

// maxListedCores limits core ids, far above those of any machine.
const maxListedCores = 1 << 13

// ParseCores reads a list of numbers and ranges, "0-3,8".
func ParseCores(text string) ([]uint16, error) {
	var out []uint16
	for _, item := range strings.Split(text, ",") {
		first, last, isRange := strings.Cut(strings.TrimSpace(item), "-")
		a, err := strconv.ParseUint(first, 10, 16)
		b := a
		if err == nil && isRange {
			b, err = strconv.ParseUint(last, 10, 16)
		}
		if err != nil || b < a || b >= maxListedCores {
			return nil, fmt.Errorf("%q is not a number below %d or a range of such", item, maxListedCores)
		}
		for n := a; n <= b; n++ {
			out = append(out, uint16(n))
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// FormatCores writes a sorted list as ParseCores reads it.
func FormatCores(list []uint16) string {
	var b strings.Builder
	for i := 0; i < len(list); {
		j := i
		for j+1 < len(list) && list[j+1] == list[j]+1 {
			j++
		}
		if b.Len() > 0 {
			b.WriteByte(',')
		}
		b.WriteString(strconv.Itoa(int(list[i])))
		if j > i {
			b.WriteByte('-')
			b.WriteString(strconv.Itoa(int(list[j])))
		}
		i = j + 1
	}
	return b.String()
}

// NUMAAttributes encodes the sorted cores of each NUMA node as node attributes:
//
//	numa.node.count = 2
//	numa.node0.cores = 0-7      a core reaches the memory of its own node fastest
//	numa.node1.cores = 8-15
func NUMAAttributes(byNode map[uint32][]uint16) map[string]string {
	out := map[string]string{numaCountAttr: strconv.Itoa(len(byNode))}
	for id, list := range byNode {
		out[numaAttrPrefix+strconv.FormatUint(uint64(id), 10)+numaAttrSuffix] = FormatCores(list)
	}
	return out
}

// NUMANodes decodes NUMAAttributes into the cores of each NUMA node, ordered by id. It returns nil for a machine
// with one NUMA node. The result named known is false if the machine has several, but the attributes do not list
// their cores.
func NUMANodes(attributes map[string]string) (apart [][]uint16, known bool) {
	if n, err := strconv.Atoi(attributes[numaCountAttr]); err != nil || n <= 1 {
		return nil, true
	}
	type one struct {
		id   uint64
		list []uint16
	}
	var nodes []one
	for name, text := range attributes {
		if !strings.HasPrefix(name, numaAttrPrefix) || !strings.HasSuffix(name, numaAttrSuffix) {
			continue
		}
		id, err := strconv.ParseUint(name[len(numaAttrPrefix):len(name)-len(numaAttrSuffix)], 10, 32)
		list, wrong := ParseCores(text)
		if err == nil && wrong == nil {
			nodes = append(nodes, one{id, list})
		}
	}
	slices.SortFunc(nodes, func(a, b one) int { return cmp.Compare(a.id, b.id) })
	for _, n := range nodes {
		apart = append(apart, n.list)
	}
	return apart, len(apart) > 0
}
