// This file is how lists of processor cores are written down, and how nodes tell on
// which memory (NUMA) node each of theirs is. It is part of the model: pure data and rules.
//
//	numa.node.count = 2
//	numa.node0.cores = 0-7      a core reaches the memory of its own node fastest
//	numa.node1.cores = 8-15
//
// Example:
//
//	attributes := NUMAAttributes(map[uint32][]uint16{0: {0, 1}, 1: {2, 3}})
//	apart, known := NUMANodes(attributes) // [[0 1] [2 3]], true

package model

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// What a task may ask of the memory nodes of its cores.
const (
	NUMANone    = "none"
	NUMAPrefer  = "prefer"  // one, if a node that is chosen has so many free on one
	NUMARequire = "require" // one
)

// NUMAAffinities are all of them.
func NUMAAffinities() []string { return []string{NUMANone, NUMAPrefer, NUMARequire} }

// Attributes of nodes.
const (
	attrCount  = "numa.node.count"
	attrPrefix = "numa.node"
	attrSuffix = ".cores"
)

// maxListedCores bounds a list of cores: more than any machine has.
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

// FormatCores writes a sorted list as Parse reads it.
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

// NUMAAttributes are what a node says of its memory nodes, each with its sorted cores.
func NUMAAttributes(byNode map[uint32][]uint16) map[string]string {
	out := map[string]string{attrCount: strconv.Itoa(len(byNode))}
	for id, list := range byNode {
		out[attrPrefix+strconv.FormatUint(uint64(id), 10)+attrSuffix] = FormatCores(list)
	}
	return out
}

// NUMANodes are a node's cores by memory node, in the order of their ids; nil when there is one
// only. known is false when the node has several and does not tell which cores are on which,
// as agents of earlier versions do.
func NUMANodes(attributes map[string]string) (apart [][]uint16, known bool) {
	if n, err := strconv.Atoi(attributes[attrCount]); err != nil || n <= 1 {
		return nil, true
	}
	type one struct {
		id   uint64
		list []uint16
	}
	var nodes []one
	for name, text := range attributes {
		if !strings.HasPrefix(name, attrPrefix) || !strings.HasSuffix(name, attrSuffix) {
			continue
		}
		id, err := strconv.ParseUint(name[len(attrPrefix):len(name)-len(attrSuffix)], 10, 32)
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
