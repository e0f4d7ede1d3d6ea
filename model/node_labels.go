package model

import (
	"strings"
	"unicode"
)

// Limits on the node metadata that is set at run time. They are needed because every server stores the metadata of every node.
const (
	maxMetaKey   = 128
	maxMetaBytes = 16 << 10
)

// DefaultNodeMeta returns the keys that every node has, because existing jobs and API clients read them.
func DefaultNodeMeta() map[string]string {
	return map[string]string{
		"connect.log_level":                               "info",
		"connect.proxy_concurrency":                       "1",
		"connect.transparent_proxy.default_uid":           "101",
		"connect.transparent_proxy.default_outbound_port": "15001",
	}
}

// CheckNodeMeta refuses metadata that cannot be set on a node at run time. A nil value removes its key.
func CheckNodeMeta(m map[string]*string) error {
	size := 0
	for k, v := range m {
		if k == "" || len(k) > maxMetaKey || strings.ContainsFunc(k, func(r rune) bool {
			return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`=${}"`, r)
		}) {
			return Errorf(CodeInvalid, "metadata key %q: a key has 1 to %d characters, without spaces and without any of =${}\"", k, maxMetaKey)
		}
		size += len(k)
		if v != nil {
			size += len(*v)
		}
	}
	if size > maxMetaBytes {
		return Errorf(CodeInvalid, "the metadata set on this node would have %d bytes; %d is the limit", size, maxMetaBytes)
	}
	return nil
}

// MaxPoolName bounds a node pool's name.
const MaxPoolName = 128

// CheckPoolOfNode refuses the name of a pool that no node can be in.
func CheckPoolOfNode(name string) error {
	switch {
	case name == AllNodePool:
		return Errorf(CodeInvalid, "the node pool %q holds every node and cannot be joined", name)
	case !PlainName(name, MaxPoolName, "_-"):
		return Errorf(CodeInvalid, "invalid node pool name %q", name)
	}
	return nil
}

// MetaChanges returns the keys in which two sets of metadata differ, with nil for those that end.
func MetaChanges(before, after map[string]string) map[string]*string {
	changes := map[string]*string{}
	for key := range before {
		if _, stays := after[key]; !stays {
			changes[key] = nil
		}
	}
	for key, value := range after {
		if old, was := before[key]; !was || old != value {
			changes[key] = &value
		}
	}
	return changes
}
