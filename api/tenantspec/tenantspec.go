// Package tenantspec reads the files that describe namespaces, node pools, quotas and volumes:
// HCL, HCL's JSON form, or JSON in the form of the API.
//
// Contract: an attribute or a block that is not known is an error with file, line and name; so is one that is
// set twice. The values are validated by the servers.
//
// Example:
//
//	ns, err := tenantspec.Namespace("dev.hcl", data)
package tenantspec

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	hcljson "github.com/hashicorp/hcl/v2/json"

	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// MaxFileBytes is the size limit of a file. Real ones are about a page long.
const MaxFileBytes = 1 << 20

// decode reads HCL into v.
func decode(name string, src []byte, v any) error {
	if len(src) > MaxFileBytes {
		return model.Errorf(model.CodeInvalid, "%s: larger than the limit of %d bytes", name, MaxFileBytes)
	}
	parse := hclmeter.ParseConfig
	if textfile.IsJSON(src) {
		if _, deep := model.TooDeep(src); deep {
			return model.Errorf(model.CodeInvalid, "%s: the file nests deeper than %d levels", name, model.MaxNesting)
		}
		parse = hcljson.ParseWithStartPos
	}
	file, diags := parse(hclmeter.EndHeredoc(src), name, hcl.InitialPos)
	if diags.HasErrors() {
		diags = textfile.Explain(name, src, diags)
	} else {
		diags = gohcl.DecodeBody(file.Body, nil, v)
	}
	return firstError(name, diags)
}

func firstError(name string, diags hcl.Diagnostics) error {
	for _, d := range diags {
		if d.Severity != hcl.DiagError {
			continue
		}
		where := name
		if d.Subject != nil {
			where = fmt.Sprintf("%s:%d", name, d.Subject.Start.Line)
		}
		return model.Errorf(model.CodeInvalid, "%s: %s; %s", where, d.Summary, d.Detail)
	}
	return nil
}

// read reads a file in any of its forms: HCL, the API's JSON, or HCL's JSON.
func read[T any](name string, src []byte, fromHCL func(string, []byte) (*T, error)) (*T, error) {
	src, err := textfile.Decode(name, src)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	if !textfile.IsJSON(src) {
		return fromHCL(name, src)
	}
	if err := firstError(name, textfile.Explain(name, src, nil)); err != nil {
		return nil, err
	}
	v := new(T)
	err = decodeJSON(name, src, v)
	if err != nil && json.Valid(src) {
		// Report the error for the JSON form that the author meant, if both forms fail. Capitalized keys indicate the API's
		// form rather than HCL's.
		if v, hclErr := fromHCL(name, src); hclErr == nil || !bytes.Contains(src, []byte(`"Name"`)) {
			return v, hclErr
		}
	}
	return v, err
}

func decodeJSON(name string, src []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(src))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return model.Errorf(model.CodeInvalid, "%s: %v", name, err)
	}
	return nil
}

// metaBlock is a block with arbitrary keys.
type metaBlock struct {
	Body hcl.Body `hcl:",remain"`
}

// values returns the block's keys and values. name is the file name, for errors.
func (m *metaBlock) values(name string) (map[string]string, error) {
	if m == nil {
		return nil, nil
	}
	attrs, diags := m.Body.JustAttributes()
	if diags.HasErrors() {
		return nil, model.Errorf(model.CodeInvalid, "%s: meta: %s", name, diags[0].Detail)
	}
	out := make(map[string]string, len(attrs))
	for key, a := range attrs {
		var text string
		if diags := gohcl.DecodeExpression(a.Expr, nil, &text); diags.HasErrors() {
			return nil, model.Errorf(model.CodeInvalid, "%s:%d: meta %s: %s", name, a.Range.Start.Line, key, diags[0].Detail)
		}
		out[key] = text
	}
	return out, nil
}

type schedulerBlock struct {
	Algorithm     string   `hcl:"scheduler_algorithm,optional"`
	Oversubscribe *bool    `hcl:"memory_oversubscription_enabled,optional"`
	MaxPriority   int      `hcl:"max_priority,optional"`
	Weight        *float64 `hcl:"weight,optional"`
}

// Namespace reads a namespace.
func Namespace(name string, src []byte) (*tenancy.Namespace, error) {
	return read(name, src, namespaceOf)
}

func namespaceOf(name string, src []byte) (*tenancy.Namespace, error) {
	var f struct {
		Name         string     `hcl:"name"`
		Description  string     `hcl:"description,optional"`
		Quota        string     `hcl:"quota,optional"`
		Closed       *bool      `hcl:"closed,optional"`
		ReachesAll   bool       `hcl:"reaches_all,optional"`
		Metadata     bool       `hcl:"cloud_metadata,optional"`
		PublicNames  []string   `hcl:"public_names,optional"`
		Meta         *metaBlock `hcl:"meta,block"`
		Capabilities *struct {
			EnabledDrivers  []string `hcl:"enabled_task_drivers,optional"`
			DisabledDrivers []string `hcl:"disabled_task_drivers,optional"`
			EnabledModes    []string `hcl:"enabled_network_modes,optional"`
			DisabledModes   []string `hcl:"disabled_network_modes,optional"`
			StaticPorts     string   `hcl:"static_ports,optional"`
			NodePorts       string   `hcl:"node_ports,optional"`
			RouteHosts      []string `hcl:"route_hosts,optional"`
			OutsideBackends []string `hcl:"outside_backends,optional"`
			Registries      []string `hcl:"registries,optional"`
			NFSExports      []string `hcl:"nfs_exports,optional"`
			NoRoot          bool     `hcl:"no_root,optional"`
			UserNamespaces  bool     `hcl:"user_namespaces,optional"`
			SignedImages    *struct {
				Keys        []string `hcl:"keys,optional"`
				TrustBuilds bool     `hcl:"trust_builds,optional"`
			} `hcl:"signed_images,block"`
		} `hcl:"capabilities,block"`
		Pools *struct {
			Default string   `hcl:"default,optional"`
			Allowed []string `hcl:"allowed,optional"`
			Denied  []string `hcl:"denied,optional"`
		} `hcl:"node_pool_config,block"`
		Scheduler *schedulerBlock `hcl:"scheduler_config,block"`
	}
	if err := decode(name, src, &f); err != nil {
		return nil, err
	}
	n := &tenancy.Namespace{
		Name: f.Name, Description: f.Description, Quota: f.Quota, ReachesAll: f.ReachesAll, CloudMetadata: f.Metadata, PublicNames: f.PublicNames,
	}
	if f.Closed != nil {
		n.Closed, n.Open = *f.Closed, !*f.Closed
	}
	if c := f.Capabilities; c != nil {
		n.Capabilities = &tenancy.Capabilities{
			EnabledTaskDrivers: c.EnabledDrivers, DisabledTaskDrivers: c.DisabledDrivers,
			EnabledNetworkModes: c.EnabledModes, DisabledNetworkModes: c.DisabledModes,
			StaticPorts: c.StaticPorts, NodePorts: c.NodePorts, NoRoot: c.NoRoot, UserNamespaces: c.UserNamespaces,
			RouteHosts: allowList(c.RouteHosts), OutsideBackends: allowList(c.OutsideBackends),
			Registries: allowList(c.Registries), NFSExports: allowList(c.NFSExports),
			SignedImages: (*tenancy.SignedImages)(c.SignedImages),
		}
	}
	if p := f.Pools; p != nil {
		n.NodePoolConfiguration = &tenancy.NodePoolRules{Default: p.Default, Allowed: p.Allowed, Denied: p.Denied}
	}
	if s := f.Scheduler; s != nil {
		n.SchedulerConfiguration = &tenancy.SchedulingRules{
			SchedulerAlgorithm: s.Algorithm, MemoryOversubscriptionEnabled: s.Oversubscribe, MaxPriority: s.MaxPriority, Weight: s.Weight,
		}
	}
	var err error
	n.Meta, err = f.Meta.values(name)
	return n, err
}

// allowList converts a list so that an explicit [] in the file allows nothing. That needs special handling, because the API
// takes an empty list to mean no restriction.
func allowList(list []string) []string {
	if list != nil && len(list) == 0 {
		return []string{"none"}
	}
	return list
}

// NodePool reads a node pool.
func NodePool(name string, src []byte) (*model.NodePool, error) {
	return read(name, src, nodePoolOf)
}

func nodePoolOf(name string, src []byte) (*model.NodePool, error) {
	var f struct {
		Pool struct {
			Name        string     `hcl:"name,label"`
			Description string     `hcl:"description,optional"`
			Meta        *metaBlock `hcl:"meta,block"`
			Scheduler   *struct {
				Algorithm     string `hcl:"scheduler_algorithm,optional"`
				Oversubscribe *bool  `hcl:"memory_oversubscription_enabled,optional"`
			} `hcl:"scheduler_config,block"`
		} `hcl:"node_pool,block"`
	}
	if err := decode(name, src, &f); err != nil {
		return nil, err
	}
	p := &model.NodePool{Name: f.Pool.Name, Description: f.Pool.Description}
	if s := f.Pool.Scheduler; s != nil {
		p.SchedulerConfiguration = &model.NodePoolSchedulerConfiguration{
			SchedulerAlgorithm: s.Algorithm, MemoryOversubscriptionEnabled: s.Oversubscribe,
		}
	}
	var err error
	p.Meta, err = f.Pool.Meta.values(name)
	return p, err
}

// Quota reads a quota. A limit that names no region applies to the region of the servers that receive it.
func Quota(name string, src []byte) (*tenancy.Quota, error) {
	return read(name, src, quotaOf)
}

func quotaOf(name string, src []byte) (*tenancy.Quota, error) {
	var f struct {
		Name        string `hcl:"name"`
		Description string `hcl:"description,optional"`
		Limits      []struct {
			Region string `hcl:"region,optional"`
			Limit  struct {
				CPU        int `hcl:"cpu,optional"`
				Cores      int `hcl:"cores,optional"`
				Memory     int `hcl:"memory,optional"`
				MemoryMax  int `hcl:"memory_max,optional"`
				Disk       int `hcl:"disk,optional"`
				Count      int `hcl:"count,optional"`
				Objects    int `hcl:"objects,optional"`
				Variables  int `hcl:"variables,optional"`
				Volumes    int `hcl:"volumes,optional"`
				VolumeSize int `hcl:"volume_size,optional"`
				State      int `hcl:"state,optional"`
				Images     int `hcl:"images,optional"`
			} `hcl:"region_limit,block"`
		} `hcl:"limit,block"`
	}
	if err := decode(name, src, &f); err != nil {
		return nil, err
	}
	q := &tenancy.Quota{Name: f.Name, Description: f.Description}
	for _, l := range f.Limits {
		q.Limits = append(q.Limits, &tenancy.Limit{Region: l.Region, RegionLimit: &tenancy.Resources{
			CPU: l.Limit.CPU, Cores: l.Limit.Cores, MemoryMB: l.Limit.Memory, MemoryMaxMB: l.Limit.MemoryMax, DiskMB: l.Limit.Disk, Count: l.Limit.Count,
			Objects: l.Limit.Objects, Variables: l.Limit.Variables, Volumes: l.Limit.Volumes, VolumeSizeMB: l.Limit.VolumeSize, StateMB: l.Limit.State,
			ImagesMB: l.Limit.Images,
		}})
	}
	return q, nil
}
