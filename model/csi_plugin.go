package model

import (
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// Types of a csi_plugin block. A monolith is both a controller and a node plugin.
const (
	CSIController = "controller"
	CSINode       = "node"
	CSIMonolith   = "monolith"
)

// NFSPlugin is the PluginID of the volumes that the built-in NFS client mounts. It is not "nfs", which many
// csi_plugin blocks use.
const NFSPlugin = "steppe-nfs"

// AttrMountPlugin is a node attribute prefix, followed by the name of a plugin that mounts CSI volumes but does not run as a
// task: NFSPlugin, or a storage plugin in plugin_dir. The value is a comma-separated list of the plugin's capabilities. If the
// plugin does not work on the node, the value is PluginBroken followed by the reason.
const AttrMountPlugin = "steppe.storage.mount."

// The words in the value of an AttrMountPlugin attribute.
const (
	PluginMounts   = "mount"
	PluginCreates  = "create"
	PluginAttaches = "attach"
	PluginBroken   = "broken: "
)

// CSIInfo is the state of one plugin on one node.
type CSIInfo struct {
	PluginID string
	// AllocID is the allocation that runs the plugin; "" if it is not a task.
	AllocID           string
	Provider          string // the name that the plugin gives itself
	ProviderVersion   string
	Healthy           bool
	HealthDescription string
	UpdateTime        time.Time
	// RequiresControllerPlugin is set if the plugin has a controller service, here or elsewhere.
	RequiresControllerPlugin bool
	RequiresTopologies       bool
	// ControllerInfo and NodeInfo are nil until the plugin has answered.
	ControllerInfo *CSIControllerInfo `json:",omitempty"`
	NodeInfo       *CSINodeInfo       `json:",omitempty"`
}

// CSINodeInfo is what a plugin's node service says about itself.
type CSINodeInfo struct {
	ID                      string // the plugin's own identifier for the node
	MaxVolumes              int64  // 0 for no limit
	AccessibleTopology      *CSITopology
	RequiresNodeStageVolume bool
	SupportsStats           bool
	SupportsExpand          bool
	SupportsCondition       bool
}

// CSIControllerInfo holds the capabilities of a plugin's controller service.
type CSIControllerInfo struct {
	SupportsCreateDelete             bool
	SupportsAttachDetach             bool
	SupportsListVolumes              bool
	SupportsGetCapacity              bool
	SupportsCreateDeleteSnapshot     bool
	SupportsListSnapshots            bool
	SupportsClone                    bool
	SupportsReadOnlyAttach           bool
	SupportsExpand                   bool
	SupportsListVolumesAttachedNodes bool
	SupportsCondition                bool
	SupportsGet                      bool
}

// CSIPlugin sums up a plugin over all nodes. It is derived from the nodes and never stored.
type CSIPlugin struct {
	ID                  string
	Provider            string
	Version             string
	ControllerRequired  bool
	ControllersHealthy  int
	ControllersExpected int
	NodesHealthy        int
	NodesExpected       int
	// Controllers and Nodes have node ids as keys. They and Allocations are left out of lists.
	Controllers map[string]*CSIInfo `json:",omitempty"`
	Nodes       map[string]*CSIInfo `json:",omitempty"`
	Allocations []*AllocListStub    `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// NodePlugin returns the plugin that mounts volumes with this plugin id on the node, or nil. A plugin that runs as a task takes
// precedence over one of the same name in plugin_dir.
func (n *Node) NodePlugin(id string) *CSIInfo {
	if info := n.CSINodePlugins[id]; info != nil {
		return info
	}
	return n.mountPlugin(id)
}

// ControllerPlugin returns the node's controller for volumes with this plugin id, or nil.
func (n *Node) ControllerPlugin(id string) *CSIInfo {
	if info := n.CSIControllerPlugins[id]; info != nil {
		return info
	}
	if info := n.mountPlugin(id); info != nil && info.ControllerInfo != nil {
		return info
	}
	return nil
}

// PluginIDs lists the ids of the node's plugins for CSI volumes, in order.
func (n *Node) PluginIDs() []string {
	ids := slices.Concat(seq.SortedKeys(n.CSINodePlugins), seq.SortedKeys(n.CSIControllerPlugins))
	for name := range n.Attributes {
		if id, ok := strings.CutPrefix(name, AttrMountPlugin); ok {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// mountPlugin converts a node's AttrMountPlugin attribute to a CSIInfo, so that non-CSI storage plugins can be treated like CSI plugins.
func (n *Node) mountPlugin(id string) *CSIInfo {
	value := n.Attributes[AttrMountPlugin+id]
	if value == "" {
		return nil
	}
	info := &CSIInfo{PluginID: id, Provider: id, NodeInfo: &CSINodeInfo{ID: n.ID}}
	if why, broken := strings.CutPrefix(value, PluginBroken); broken {
		info.HealthDescription = why
		return info
	}
	info.Healthy = true
	can := strings.Split(value, ",")
	controller := CSIControllerInfo{
		SupportsCreateDelete: slices.Contains(can, PluginCreates),
		SupportsAttachDetach: slices.Contains(can, PluginAttaches),
	}
	if controller != (CSIControllerInfo{}) {
		info.RequiresControllerPlugin = true
		info.ControllerInfo = &controller
	}
	return info
}

// HasCSIPlugin reports whether a task of the group is a CSI plugin.
func (g *TaskGroup) HasCSIPlugin() bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.CSIPluginConfig != nil })
}
