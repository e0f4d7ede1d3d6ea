package kubernetes

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// backing is the CSI or NFS volume that a PersistentVolumeClaim becomes. A claim without a backing becomes a host volume. The
// backing is stored with the claim, so that a workload applied later gets the volume that was reported when the claim was
// applied.
type backing struct {
	// PluginID is the CSI plugin with which a job creates the volume. If it is empty, the job uses the export in NFS. If both
	// are empty, the volume must be registered separately.
	PluginID string   `json:",omitempty"`
	NFS      string   `json:",omitempty"`
	Options  []string `json:",omitempty"`
	FSType   string   `json:",omitempty"`
	ReadOnly bool     `json:",omitempty"`
	// Parameters and SecretsFrom are what the storage class gives the plugin.
	Parameters  map[string]string `json:",omitempty"`
	SecretsFrom string            `json:",omitempty"`
	// Volume is the name of the PersistentVolume that the claim is bound to.
	Volume string `json:",omitempty"`
}

// claim is a PersistentVolumeClaim, or one of a StatefulSet's templates.
type claim struct {
	claimSpec
	source   string // the volume's name
	perAlloc bool
	// borrowed is set if the volume is that of a StatefulSet's pod, which alone may make it.
	borrowed bool
	backing  *backing
	sizeMB   int
	chosenBy *storageClass // nil unless a class has chosen a plugin
	// modes are the access modes that the volume has, if it exists and limits them.
	modes []string
	// outcome says which volume the claim has become.
	outcome string
	// lack says what a claim that has no volume waits for.
	lack string
}

func (c *claim) isBlock() bool { return c.VolumeMode == "Block" }

// original returns what the claim is to be a copy of, or nil.
func (c *claim) original() *dataSource { return cmp.Or(c.DataSource, c.DataSourceRef) }

func (c *claim) has(mode string) bool { return slices.Contains(c.AccessModes, mode) }

func (c *claim) class() string { return valueOr(c.StorageClassName, "") }

// readClaim decides which volume a claim becomes, and reports it.
func (d *document) readClaim(spec claimSpec, source string, perAlloc bool) *claim {
	c := &claim{claimSpec: spec, source: source, perAlloc: perAlloc}
	for _, mode := range c.AccessModes {
		d.oneOf(c.origin, "accessModes", mode, "ReadWriteOnce", "ReadWriteOncePod", "ReadWriteMany", "ReadOnlyMany")
	}
	d.oneOf(c.origin, "volumeMode", c.VolumeMode, "Filesystem", "Block")
	if key, _ := kube.InstanceClaim(d.namespace, c.VolumeName); key.Name == source && !perAlloc {
		d.note(0, mapped, "the claim of the StatefulSet's volume %q", c.VolumeName)
		return c
	}
	if !perAlloc {
		c.backing = d.bind(c)
	}
	if c.backing == nil && d.earlier {
		c.backing = d.backings[source]
	}
	if c.backing == nil {
		c.backing = d.provision(c)
	}
	asked := c.backing != nil
	d.keepData(c)
	d.checkPluginFields(c)
	if c.lack != "" {
		return c
	}
	if c.backing == nil {
		delete(d.backings, source)
		d.noteHostClaim(c, asked)
		return c
	}
	seq.Put(&d.backings, source, c.backing)
	d.noteSharedClaim(c)
	return c
}

// checkPluginFields judges a claim for a device or for a copy, which only a CSI plugin can make. Without one it stays pending, as
// in Kubernetes, and never becomes an empty directory.
func (d *document) checkPluginFields(c *claim) {
	from := c.original()
	if !c.isBlock() && from == nil {
		return
	}
	stored := d.all.options.Existing(convert.VolumeQuery{Namespace: d.namespace, Name: c.source, PerAlloc: c.perAlloc, WantsCSI: true})
	b, line := cmp.Or(c.backing, &backing{}), c.line("volumeMode")
	switch {
	case c.isBlock() && (b.NFS != "" || stored.Host):
		d.note(line, refused, "volumeMode: the claim's volume is a directory: write Filesystem")
	case c.isBlock() && c.backing == nil:
		c.lack = "a storageClassName whose CSI plugin makes block devices"
	case from == nil:
	case !c.perAlloc && (stored.Host || stored.CSI != nil || b.Volume != ""): // a source counts only for a new volume
		d.note(from.line(""), differs, "dataSource: the volume %q exists, and keeps its data", c.source)
	case from.Kind != kube.ClaimKind || from.APIGroup != "" || cmp.Or(from.Namespace, d.namespace) != d.namespace:
		d.note(from.line(""), refused, "dataSource: only a claim of the namespace is copied. For a snapshot, first make the volume %q "+
			"with steppe volume create and snapshot_id", c.source)
	case b.PluginID == "":
		c.lack, line = fmt.Sprintf("a storageClassName whose CSI plugin copies the claim %q", from.Name), from.line("")
	}
	switch {
	case c.lack == "":
	case d.all.editing || d.all.options.Waits:
		d.note(line, differs, "the claim stays Pending, and its pods wait, because it needs %s", c.lack)
	default:
		d.note(line, refused, "the claim needs %s", c.lack)
	}
}

// noteKeptVolumes says that a StatefulSet's retention policy does not delete some volumes, if it asks for that.
func (w *workload) noteKeptVolumes(which string) {
	const field = "persistentVolumeClaimRetentionPolicy"
	if p := w.spec.PersistentVolumeClaimRetentionPolicy; p.WhenDeleted == "Delete" || p.WhenScaled == "Delete" {
		w.note(w.spec.line(field), dropped, "%s: %s stay until steppe volume delete", field, which)
	}
}

// provision returns the network volume that the claim's storage class would provision, or nil.
func (d *document) provision(c *claim) *backing {
	d.all.readStoredClasses()
	class := d.all.classes[c.class()]
	if c.StorageClassName == nil {
		class = d.all.defaultClass()
	}
	id := d.all.options.PluginFor(c.class())
	if class == nil {
		class = &storageClass{}
	} else if id == "" {
		id = d.all.options.PluginFor(class.provisioner)
	}
	if id == "" || c.VolumeName != "" { // volumeName refers to existing data, and a new volume would be empty
		return nil
	}
	c.chosenBy = class
	return &backing{PluginID: id, Options: class.options, FSType: class.fsType}
}

// keepData makes the claim use the volume that already exists in the cluster, because that volume may hold data.
func (d *document) keepData(c *claim) {
	stored := d.all.options.Existing(convert.VolumeQuery{Namespace: d.namespace, Name: c.source, PerAlloc: c.perAlloc, WantsCSI: c.backing != nil})
	have, want := stored.CSI, c.backing
	switch {
	case have == nil && stored.Host && want != nil:
		d.note(c.line("storageClassName"), differs,
			"the claim stays the host volume %q, which exists and may hold data. To change to an empty CSI or NFS volume, "+
				"remove its jobs with steppe job delete, and the volume with steppe volume delete", c.source)
		c.backing = nil
	case have == nil, want == nil && stored.Host:
	case want == nil && (c.class() == "" && !c.perAlloc || have.PluginID == model.NFSPlugin):
		c.backing = &backing{}
	case want == nil:
		d.note(c.line("storageClassName"), differs, "storageClassName: it chooses no plugin at the moment, and the claim stays the CSI volume %q, which exists",
			c.source)
		c.backing = cmp.Or(d.backings[c.source], &backing{PluginID: have.PluginID})
	case want.NFS != "" && (have.PluginID != model.NFSPlugin || have.ExternalID != want.NFS):
		d.note(0, refused, "the volume %q exists, and is not %s: stop its jobs, and run steppe volume deregister %s", c.source, want.NFS, c.source)
	case want.PluginID != "" && have.PluginID == model.NFSPlugin:
		d.note(c.line("storageClassName"), differs, "storageClassName: the claim stays the NFS volume %q, which exists", c.source)
		c.backing = &backing{}
	case want.PluginID != "" && have.PluginID != want.PluginID:
		d.note(c.line("storageClassName"), differs, "storageClassName: the volume %q exists, and stays with the plugin %q", c.source, have.PluginID)
		c.backing = &backing{PluginID: have.PluginID}
	}
	if have != nil {
		for _, capability := range have.RequestedCapabilities {
			c.modes = append(c.modes, capability.AccessMode)
		}
	}
	if c.backing == nil || c.backing.PluginID == "" {
		return
	}
	if before := d.backings[c.source]; have != nil && before != nil { // a storage class only affects how a new volume is created
		c.backing.Parameters, c.backing.SecretsFrom = before.Parameters, before.SecretsFrom
	} else if c.chosenBy != nil && c.backing == want {
		c.backing.Parameters, c.backing.SecretsFrom = c.chosenBy.parameters, d.classSecret(c, have != nil)
	}
	c.sizeMB = units(d.quantity(c.Resources.lineOf("requests", "storage"), "storage", c.Resources.Requests["storage"]), mebibyte)
}

// noteHostClaim reports that a claim becomes a host volume. asked is set if the manifests ask for another kind of volume.
func (d *document) noteHostClaim(c *claim, asked bool) {
	c.outcome = fmt.Sprintf("host volume %q", c.source)
	if !c.perAlloc {
		d.note(0, mapped, "volume %q, made when a job first uses it", c.source)
	}
	for _, mode := range []string{"ReadWriteMany", "ReadOnlyMany"} {
		if c.has(mode) {
			d.note(c.line("accessModes"), differs, "%s: all pods that use the volume run on its node", mode)
		}
	}
	if len(c.Resources.Requests)+len(c.Resources.Limits) > 0 {
		d.note(c.line("resources"), differs, "resources: "+softClaimSize)
	}
	if asked {
		return
	}
	if c.class() != "" && c.VolumeName == "" {
		d.note(c.line("storageClassName"), dropped, "storageClassName: no CSI plugin with the id %q is known or may be listed, so the claim is a host volume",
			c.class())
	}
	const beginsEmpty = "%s: the volume begins empty, unless one of the claim's name exists"
	if c.VolumeName != "" {
		d.note(c.line("volumeName"), differs, beginsEmpty, "volumeName")
	}
	if c.Selector != nil {
		d.note(c.line("selector"), differs, beginsEmpty, "selector")
	}
}

func (d *document) noteSharedClaim(c *claim) {
	switch b := c.backing; {
	case b.NFS != "":
		c.outcome = fmt.Sprintf("NFS volume %q, which is %s", c.source, b.NFS)
	case b.PluginID != "" && c.perAlloc:
		c.outcome = fmt.Sprintf("CSI volumes %q and so on, made by the plugin %q when their instances first run", c.source+"[0]", b.PluginID)
	case b.PluginID != "":
		c.outcome = fmt.Sprintf("CSI volume %q, made by the plugin %q when a job first uses it", c.source, b.PluginID)
	case b.Volume != "":
		c.outcome = fmt.Sprintf("CSI volume %q, which is the PersistentVolume %q", c.source, b.Volume)
	default:
		c.outcome = fmt.Sprintf("the cluster's CSI or NFS volume %q", c.source)
	}
	line := 0
	if c.perAlloc {
		line = c.line("storageClassName")
	}
	d.note(line, mapped, "%s", c.outcome)
	if c.backing.PluginID != "" && c.Selector != nil {
		d.note(c.line("selector"), differs, "selector: it matches no PersistentVolume, so the volume begins empty")
	}
}

// claimOf returns the claim that a pod's volume names.
func (w *workload) claimOf(v volume) *claim {
	name, line := v.PersistentVolumeClaim.ClaimName, v.line("persistentVolumeClaim")
	w.checkName(line, "claimName", name)
	if c := w.instanceClaim(line, name); c != nil {
		return c
	}
	if d := w.all.named[w.sibling("PersistentVolumeClaim", name)]; d != nil {
		// summarize a claim applied earlier, since its own notes are not shown again
		if d.earlier && !w.earlier && (d.claim.backing != nil || d.claim.class() != "") {
			w.note(line, mapped, "the claim is: %s", d.claim.outcome)
		}
		return d.claim
	}
	w.unclaimed = append(w.unclaimed, name)
	c := &claim{source: name}
	if stored := w.all.options.Existing(convert.VolumeQuery{Namespace: w.namespace, Name: name}); stored.CSI != nil && !stored.Host {
		w.note(line, mapped, "the claim %q is not in these files: the cluster's CSI or NFS volume of that name is used", name)
		c.backing = &backing{}
	} else if !w.all.editing { // see Workload.AwaitClaims
		w.note(line, differs, "the claim %q is not in these files: a volume of that name is used, or made empty", name)
	}
	return c
}

// instanceClaim returns the claim of a StatefulSet's pod that a name such as data-db-0 stands for, or nil.
func (w *workload) instanceClaim(line int, name string) *claim {
	dash := strings.LastIndexByte(name, '-')
	source := name[:max(dash, 0)]
	volume := source + "[" + name[dash+1:] + "]"
	d := w.all.named[w.sibling("PersistentVolumeClaim", name)]
	if key, _ := kube.InstanceClaim(w.namespace, volume); key.Name != name || d != nil && d.claim.VolumeName != volume {
		return nil
	}
	theirs := w.all.options.Existing(convert.VolumeQuery{Namespace: w.namespace, Name: source, PerAlloc: true, Planned: true})
	for _, o := range w.all.workloads {
		for _, t := range o.spec.VolumeClaimTemplates {
			if o.namespace == w.namespace && t.Metadata.Name+"-"+o.name == source && theirs == (convert.Stored{}) {
				theirs.Host = o.provision(&claim{claimSpec: t.Spec}) == nil
				if !theirs.Host {
					theirs.CSI = new(model.CSIVolume)
				}
			}
		}
	}
	if theirs == (convert.Stored{}) && d == nil {
		return nil
	}
	if w.all.options.Existing(convert.VolumeQuery{Namespace: w.namespace, Name: name}) != (convert.Stored{}) {
		w.note(line, differs, "the claim %[1]q is that of a StatefulSet's pod, but this pod has the separate volume %[1]q: delete that to share the data", name)
		return nil
	}
	w.note(line, mapped, "the claim is the StatefulSet's volume %q", volume)
	c := &claim{source: volume, borrowed: true}
	if theirs.CSI != nil && !theirs.Host {
		c.backing = &backing{}
	}
	return c
}

// declareClaim writes the volume block of a claim.
func (w *workload) declareClaim(g *convert.Block, label string, c *claim) {
	if c.lack != "" {
		w.awaits(0, "the claim %q, which needs %s", c.source, c.lack)
	}
	b := g.Add("volume", label)
	if c.backing == nil {
		b.Set("type", model.VolumeTypeHost).Set("source", c.source)
		if c.borrowed {
			return
		}
		b.Set("create", true)
		if c.perAlloc {
			b.Set("per_alloc", true)
		} else if w.onlyWriter(c) {
			b.Set("access_mode", model.AccessSingleWriter)
		}
		return
	}
	b.Set("type", model.VolumeTypeCSI).Set("source", c.source)
	if c.backing.NFS != "" {
		b.SetNFS(c.backing.NFS, c.backing.Options)
	} else if c.backing.PluginID != "" {
		b.Set("create", true).Set("plugin_id", c.backing.PluginID)
		b.Set("parameters", c.backing.Parameters).Set("secrets_from", c.backing.SecretsFrom)
		if c.sizeMB > 0 {
			b.Set("size", c.sizeMB)
		}
		if from := c.original(); from != nil && from.Kind == kube.ClaimKind {
			b.Set("clone_id", from.Name)
		}
		if !c.isBlock() && (len(c.backing.Options) > 0 || c.backing.FSType != "") {
			b.Add("mount_options").Set("fs_type", c.backing.FSType).Set("mount_flags", c.backing.Options)
		}
	}
	if c.perAlloc {
		b.Set("per_alloc", true)
	}
	if c.isBlock() {
		b.Set("attachment_mode", model.AttachBlockDevice)
	}
	mode := w.accessMode(c)
	if mode != "" && c.modes != nil && !slices.Contains(c.modes, mode) {
		w.note(0, differs,
			"the volume %q has only the access mode %s, and not %s: its pods may wait for one another; add a capability with steppe volume create FILE",
			c.source, strings.Join(c.modes, ", "), mode)
		mode = c.modes[0]
	}
	b.Set("access_mode", mode)
	if c.backing.ReadOnly || model.OnlyReads(mode) {
		b.Set("read_only", true)
	}
}

// accessMode returns the mode in which the workload uses a CSI or NFS volume; "" for the volume's own default.
func (w *workload) accessMode(c *claim) string {
	b := c.backing
	switch {
	case b.PluginID == "" && b.NFS == "" && b.Volume == "":
		return ""
	case c.has("ReadWriteMany"):
		return model.AccessMultiNodeMultiWriter
	case c.has("ReadOnlyMany") && len(c.AccessModes) == 1:
		return model.AccessMultiNodeReader
	case c.perAlloc || w.onlyWriter(c):
		return model.AccessWriter // every plugin has this mode, and on a CSI volume it allows one writer
	case b.NFS != "": // Kubernetes does not keep an NFS volume to one node either
		return model.AccessMultiNodeMultiWriter
	}
	return model.AccessMultiWriter
}

// onlyWriter reports whether a single pod has exclusive use of a claim. Its replacement must then wait until it
// has stopped.
func (w *workload) onlyWriter(c *claim) bool {
	if c.has("ReadWriteOncePod") {
		return true
	}
	if w.Kind == "Pod" && w.late() && c.backing == nil { // it has no replacement, and must not restart when another user of the claim goes
		return false
	}
	claims := func(v volume) bool {
		return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == c.source
	}
	return w.most() == 1 && !w.batch() && !slices.ContainsFunc(w.all.workloads, func(o *workload) bool {
		return o != w && o.namespace == w.namespace && slices.ContainsFunc(o.pod.Volumes, claims)
	})
}

var notInVolumeName = lazy.Regexp(`[^a-zA-Z0-9.]+`)

// declareNFS writes the volume block of a pod's nfs volume. The volume is named after its export, so that all pods
// which mount the export share it.
func (w *workload) declareNFS(g *convert.Block, v volume) {
	export := w.export(v.NFS)
	name := fmt.Sprintf("nfs-%.80s-%08x", strings.Trim(notInVolumeName().ReplaceAllString(export, "-"), "-"), crc32.ChecksumIEEE([]byte(export)))
	g.Add("volume", v.Name).Set("type", model.VolumeTypeCSI).Set("source", name).SetNFS(export, nil)
	w.note(v.line("nfs"), mapped, "NFS volume %q, which is %s", name, export)
}

func (d *document) export(s *nfsSource) string {
	export, err := convert.NFSExport(s.Server, s.Path)
	if s.Server == "" || !strings.HasPrefix(s.Path, "/") {
		d.fail(s.line(""), "nfs needs a server and an absolute path")
	} else if err != nil {
		d.giveUp(s.line("server"), "nfs: %v", err)
	}
	if strings.HasSuffix(s.Server, ".svc") || strings.Contains(s.Server, ".svc.") {
		d.note(s.line("server"), differs, "server: the node looks this name up, and may not know the names of services: write an address that the nodes reach")
	}
	return export
}
