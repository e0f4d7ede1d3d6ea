package tenantspec

import (
	"cmp"
	"math"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/model"
)

type volumeFile struct {
	Type         string            `hcl:"type,optional"`
	ID           string            `hcl:"id,optional"`
	Name         string            `hcl:"name"`
	Namespace    string            `hcl:"namespace,optional"`
	PluginID     string            `hcl:"plugin_id,optional"`
	NodeID       string            `hcl:"node_id,optional"`
	NodePool     string            `hcl:"node_pool,optional"`
	HostPath     string            `hcl:"host_path,optional"`
	Capacity     string            `hcl:"capacity,optional"`
	Min          string            `hcl:"capacity_min,optional"`
	Max          string            `hcl:"capacity_max,optional"`
	Parameters   map[string]string `hcl:"parameters,optional"`
	AsBlock      *metaBlock        `hcl:"parameters,block"`
	Capabilities []struct {
		Access     string `hcl:"access_mode"`
		Attachment string `hcl:"attachment_mode,optional"`
	} `hcl:"capability,block"`
	Constraints []struct {
		Attribute hcl.Expression `hcl:"attribute"`
		Operator  string         `hcl:"operator,optional"`
		Value     string         `hcl:"value,optional"`
	} `hcl:"constraint,block"`
}

// Volume reads a host volume.
func Volume(name string, src []byte) (*model.HostVolume, error) { return read(name, src, volumeOf) }

func volumeOf(name string, src []byte) (*model.HostVolume, error) {
	var f volumeFile
	err := decode(name, src, &f)
	if cmp.Or(f.Type, "host") != "host" {
		return nil, model.Errorf(model.CodeInvalid, `%s: type = %q is not the type of a host volume: write "host", or "csi" for a CSI or NFS volume`,
			name, f.Type)
	}
	if err != nil && f.Type == "" && f.PluginID != "" && f.PluginID != model.VolumePlugin {
		return nil, model.Errorf(model.CodeInvalid, "%w\nWithout type = \"csi\", the file describes a host volume", err)
	}
	if err == nil && f.AsBlock != nil {
		f.Parameters, err = f.AsBlock.values(name)
	}
	if err != nil {
		return nil, err
	}
	v := &model.HostVolume{
		ID: f.ID, Name: f.Name, Namespace: f.Namespace, PluginID: f.PluginID, NodeID: f.NodeID,
		NodePool: f.NodePool, HostPath: f.HostPath, Parameters: f.Parameters,
	}
	for into, text := range map[*int64]string{&v.CapacityBytes: f.Capacity, &v.RequestedCapacityMinBytes: f.Min, &v.RequestedCapacityMaxBytes: f.Max} {
		n, err := humanize.ParseBytes(cmp.Or(text, "0"))
		if err != nil || n > math.MaxInt64 {
			return nil, model.Errorf(model.CodeInvalid, `%s: capacity %q is not a size such as "10GiB"`, name, text)
		}
		*into = int64(n)
	}
	for _, c := range f.Capabilities {
		v.RequestedCapabilities = append(v.RequestedCapabilities, &model.HostVolumeCapability{AccessMode: c.Access, AttachmentMode: c.Attachment})
	}
	for _, c := range f.Constraints {
		e, ok := hcl.UnwrapExpression(c.Attribute).(*hclsyntax.TemplateWrapExpr)
		if !ok {
			return nil, model.Errorf(model.CodeInvalid, `%s:%d: a constraint needs an attribute such as "${meta.rack}"`, name, c.Attribute.Range().Start.Line)
		}
		target := "${" + string(e.Wrapped.Range().SliceBytes(src)) + "}"
		v.Constraints = append(v.Constraints, &model.Constraint{LTarget: target, Operand: cmp.Or(c.Operator, "="), RTarget: c.Value})
	}
	return v, nil
}
