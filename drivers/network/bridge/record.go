package bridge

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/drivers/network/dns"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// record is the persisted state of a network. It is enough to recreate the network's rules and links.
type record struct {
	Isolated bool                    `json:"isolated,omitempty"`
	Address  netip.Addr              `json:"address,omitzero"`
	Ports    []plugins.PublishedPort `json:"ports,omitempty"`
	// Alias is an extra address for the network in the cluster's network. It is set only if Address lies outside the cluster's network.
	Alias netip.Addr `json:"alias,omitzero"`
	// Chosen are the host ports among Ports that the plugin chose, by label.
	Chosen    map[string]int     `json:"chosen,omitempty"`
	Namespace string             `json:"namespace,omitempty"`
	Upstreams []plugins.Upstream `json:"upstreams,omitempty"`
	HostDNS   bool               `json:"host_dns,omitempty"`
	// Forwarders are the network's own name servers, and forwarder queries them.
	Forwarders []string `json:"forwarders,omitempty"`
	forwarder  *dns.Forwarder
	Search     []string `json:"search,omitempty"`
	Networks   []string `json:"networks,omitempty"`
	Pod        bool     `json:"pod,omitempty"`
}

// storedRecord is a record as its file has it. The ports at IPv6 addresses are kept apart, because the version that an operator may go
// back to would open them at all IPv4 addresses, or crash.
type storedRecord struct {
	plainRecord
	Ports6 []plugins.PublishedPort `json:"ports6,omitempty"`
}

// plainRecord is a record without its methods.
type plainRecord record

// MarshalJSON implements json.Marshaler.
func (r *record) MarshalJSON() ([]byte, error) {
	stored := storedRecord{plainRecord(*r), seq.Select(r.Ports, func(p plugins.PublishedPort) bool { return hostIP(p).Is6() })}
	stored.Ports = seq.Select(r.Ports, func(p plugins.PublishedPort) bool { return hostIP(p).Is4() })
	return json.Marshal(stored)
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *record) UnmarshalJSON(data []byte) error {
	var stored storedRecord
	err := json.Unmarshal(data, &stored)
	*r = record(stored.plainRecord)
	r.Ports = append(r.Ports, stored.Ports6...)
	return err
}

// sharedState is the persisted state that all networks share. It exists as long as there is a network.
type sharedState struct {
	Bridge string       `json:"bridge"`
	Subnet netip.Prefix `json:"subnet"`
	// Boot is the ID of the boot to which Made and Forwarding apply.
	Boot string `json:"boot,omitempty"`
	// Made is true if this plugin created the bridge, and not an operator.
	Made bool `json:"made,omitempty"`
	// Forwarding says that a plugin up to version 0.4 switched net.ipv4.ip_forward on, and LinksForward that this one did so for each link.
	Forwarding   bool `json:"forwarding,omitempty"`
	LinksForward bool `json:"links_forward,omitempty"`
	// IPv6 is set once the bridge has that family, and Forwarding6 if this plugin switched its forwarding on.
	IPv6        bool `json:"ipv6,omitempty"`
	Forwarding6 bool `json:"forwarding6,omitempty"`
}

// gateway is the bridge's own address, the first of its range.
func (c sharedState) gateway() netip.Addr { return c.Subnet.Addr().Next() }

// files is the plugin's folder.
//
//	common.json      the bridge in use
//	services.json    a catalogue, and its later changes
//	lease.json       the machine's part of the cluster's network
//	policy.json      the last guards
//	records/<id>     one record a network
//	namespaces/<id>  a mount of its network namespace
type files struct{ dir string }

func (f files) common() string             { return filepath.Join(f.dir, "common.json") }
func (f files) services() string           { return filepath.Join(f.dir, "services.json") }
func (f files) lease() string              { return filepath.Join(f.dir, "lease.json") }
func (f files) policy() string             { return filepath.Join(f.dir, "policy.json") }
func (f files) record(id string) string    { return filepath.Join(f.dir, "records", id) }
func (f files) namespace(id string) string { return filepath.Join(f.dir, "namespaces", id) }

// prepare makes the folders.
func (f files) prepare() error {
	for _, dir := range []string{f.record(""), f.namespace("")} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return fmt.Errorf("folder for networks: %w", err)
		}
	}
	return nil
}

// newPrefix begins the names of files that are being written.
const newPrefix = "new-"

// write replaces a file atomically. It does not sync, because the networks do not survive a power loss either.
func (f files) write(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	tmp, err := os.CreateTemp(f.dir, newPrefix)
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err = errors.Join(err, tmp.Close()); err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return nil
}

// read decodes a JSON file into v. It returns false if the file is missing or unreadable.
func (f files) read(path string, v any) bool {
	data, err := os.ReadFile(path)
	return err == nil && json.Unmarshal(data, v) == nil
}

// remove removes a file. A missing file is not an error.
func remove(path string) error {
	if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
		return err
	}
	return nil
}

// ids lists the networks that have a record or a namespace.
func (f files) ids() ([]string, error) {
	seen := map[string]bool{}
	var ids []string
	for _, dir := range []string{f.record(""), f.namespace("")} {
		entries, err := os.ReadDir(dir)
		if err != nil && !os.IsNotExist(err) {
			return nil, err
		}
		for _, e := range entries {
			if id := e.Name(); !seen[id] && validID(id) {
				seen[id] = true
				ids = append(ids, id)
			}
		}
	}
	return ids, nil
}
