package kinds

// Node is the type of KindNode.
type Node struct {
	Pool string            `json:"node_pool" doc:"Its pool. Without it, the present one stays."`
	Meta map[string]string `json:"meta" doc:"All of its labels, also those of its agent's configuration."`
}

// Volume is the type of KindVolume.
type Volume struct {
	Type            string              `json:"type" doc:"csi for a CSI plugin's volume."`
	Nodes           []string            `json:"nodes" doc:"Where a host volume is made, one on each. If it has moved since, that is no difference."`
	SizeMB          int                 `json:"size" doc:"MB. It can only grow. Without it, a new host volume is a directory."`
	HostPath        string              `json:"host_path" doc:"A directory that the nodes have already."`
	Backup          *bool               `json:"backup" doc:"Whether backups include it. By default, those that Steppe makes are included."`
	BeforeBackup    []string            `json:"before_backup" is:"mixed" doc:"A command that runs in a task that mounts it, before each backup."`
	MaxPause        Duration            `json:"max_pause" doc:"How long a copy may pause its tasks."`
	Standby         bool                `json:"standby" doc:"Keeps a copy on another node."`
	StandbyInterval Duration            `json:"standby_interval" doc:"The time between two renewals of that."`
	AutoPromote     bool                `json:"auto_promote" doc:"Goes on with that copy if the node is lost."`
	NFS             string              `json:"nfs" doc:"The export that it is, as server:/path."`
	MountFlags      []string            `json:"mount_flags" is:"mixed" doc:"Mount options for NFS and CSI."`
	PluginID        string              `json:"plugin_id" doc:"The CSI or storage plugin that makes it."`
	ExternalID      string              `json:"external_id" doc:"The ID of storage that exists. Without it, the CSI plugin makes some when a job needs it."`
	FSType          string              `json:"fs_type" doc:"For CSI: its file system."`
	Parameters      map[string]string   `json:"parameters" is:"mixed" doc:"What its plugin gets when it makes it."`
	Context         map[string]string   `json:"context" is:"mixed" doc:"What a CSI plugin gets when it mounts it."`
	Secrets         map[string]Secret   `json:"secrets" doc:"Credentials for a CSI plugin. Without them, stored ones stay."`
	Capabilities    []*VolumeCapability `json:"capability" doc:"A way in which it may be used."`
	Topologies      []*Topology         `json:"topology" doc:"For CSI: a part of the cluster that reaches it."`
}

// VolumeCapability is a block of a Volume.
type VolumeCapability struct {
	AccessMode     string `json:"access_mode" is:"required" doc:"Such as single-node-writer."`
	AttachmentMode string `json:"attachment_mode" is:"required" doc:"file-system or block-device."`
}

// Topology is a block of a Volume.
type Topology struct {
	Segments map[string]string `json:"segments" is:"required" doc:"The plugin's keys, such as that of the zone."`
}
