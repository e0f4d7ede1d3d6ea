package kubernetes

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// nfsDriver is the name of the NFS CSI driver. Its static volumes are plain NFS exports, so Steppe's built-in NFS client mounts them.
const nfsDriver = "nfs.csi.k8s.io"

// persistentVolume is a PersistentVolume with an nfs or csi source. Other sources have no equivalent in Steppe.
type persistentVolume struct {
	*document
	spec  volumeSpec
	bound bool
}

func isSharedVolume(n *yaml.Node) bool {
	return child(n, "spec", "nfs").Kind == yaml.MappingNode || child(n, "spec", "csi").Kind == yaml.MappingNode
}

func (d *document) readPersistentVolume() {
	v := &persistentVolume{document: d}
	d.read(d.Spec, "spec", &v.spec)
	switch c := v.spec.CSI; {
	case v.spec.NFS != nil:
		d.export(v.spec.NFS)
	case c == nil || c.Driver == "" || c.VolumeHandle == "":
		d.fail(v.spec.line("csi"), "csi needs a driver and a volumeHandle")
	case c.Driver == nfsDriver:
		dir := path.Join("/", c.VolumeAttributes["share"], cmp.Or(c.VolumeAttributes["subDir"], c.VolumeAttributes["subdir"]))
		v.spec.NFS = &nfsSource{origin: c.origin, Server: c.VolumeAttributes["server"], Path: dir, ReadOnly: c.ReadOnly}
		d.export(v.spec.NFS)
	}
	d.all.persistent = append(d.all.persistent, v)
}

// noteUnbound reports the PersistentVolumes that no claim has taken.
func (c *converter) noteUnbound() {
	for _, v := range c.persistent {
		if !v.bound {
			v.note(0, differs, "no claim is bound to it, so it has no effect yet: name it as the volumeName of one")
		}
	}
}

// isFor reports whether the claim or the volume names the other, and neither names a different object.
func (v *persistentVolume) isFor(d *document, c *claim) bool {
	ref := v.spec.ClaimRef
	if ref == nil {
		return c.VolumeName == v.name
	}
	return child(ref, "name").Value == d.name && cmp.Or(child(ref, "namespace").Value, d.namespace) == d.namespace && cmp.Or(c.VolumeName, v.name) == v.name
}

// suits reports whether Kubernetes would bind a claim that names no volume to this one.
func (v *persistentVolume) suits(d *document, c *claim) bool {
	if v.bound || v.spec.ClaimRef != nil || c.VolumeName != "" || v.spec.StorageClassName != c.class() {
		return false
	}
	if v.earlier && v.namespace != d.namespace || v.isNamed() { // it may be bound to a claim that this conversion does not see
		return false
	}
	lacksMode := slices.ContainsFunc(c.AccessModes, func(mode string) bool { return !slices.Contains(v.spec.AccessModes, mode) })
	asked := d.quantity(c.line("resources"), "storage", c.Resources.Requests["storage"])
	return !lacksMode && v.size() >= asked && (c.Selector == nil || d.matches(c.Selector, v.Metadata.Labels))
}

// isNamed reports whether some claim has the volume as its volumeName, or was bound to it earlier.
func (v *persistentVolume) isNamed() bool {
	return slices.ContainsFunc(v.all.documents, func(d *document) bool {
		b := d.backings[d.name]
		return d.Kind == "PersistentVolumeClaim" && (child(d.node, "spec", "volumeName").Value == v.name || b != nil && b.Volume == v.name)
	})
}

func (v *persistentVolume) size() float64 {
	return v.quantity(v.spec.line("capacity"), "storage", v.spec.Capacity["storage"])
}

// volumeFor returns the PersistentVolume of a claim, or nil. before is the one that it had when it was last applied.
func (d *document) volumeFor(c *claim, before string) *persistentVolume {
	var best *persistentVolume
	for _, v := range d.all.persistent {
		switch {
		case v.isFor(d, c), v.name == before && c.VolumeName == "":
			return v
		case before == "" && v.suits(d, c) && (best == nil || v.size() < best.size()):
			best = v
		}
	}
	return best
}

// bind returns the CSI or NFS volume that the claim gets from its PersistentVolume, or nil if it has no PersistentVolume.
func (d *document) bind(c *claim) *backing {
	before := cmp.Or(d.backings[c.source], &backing{})
	v := d.volumeFor(c, before.Volume)
	if v == nil && before.Volume != "" && (d.earlier || cmp.Or(c.VolumeName, before.Volume) == before.Volume) {
		return before // keep the earlier binding: the PersistentVolume is stored in another namespace
	}
	if v == nil {
		return nil
	}
	v.bound = true
	v.note(0, mapped, "the volume of the claim %q", d.name)
	if s := v.spec.NFS; s != nil {
		var options []string
		for _, option := range v.spec.MountOptions {
			options = append(options, strings.Split(option, ",")...)
		}
		return &backing{NFS: v.export(s), Options: options, ReadOnly: s.ReadOnly, Volume: v.name}
	}
	if d.all.options.Existing(convert.VolumeQuery{Namespace: d.namespace, Name: c.source, WantsCSI: true}).CSI == nil {
		v.note(v.spec.line("csi"), differs, "csi: jobs wait until the volume is registered: echo '%s' | steppe volume register -", v.volumeFile(d, c))
	}
	return &backing{ReadOnly: v.spec.CSI.ReadOnly, Volume: v.name}
}

// volumeFile returns the volume specification that registers a CSI volume for a claim. A separate file is needed because a job
// file cannot refer to existing storage.
func (v *persistentVolume) volumeFile(d *document, c *claim) string {
	source := v.spec.CSI
	modes := []string{model.AccessWriter, model.AccessMultiWriter}
	if c.has("ReadWriteMany") {
		modes = []string{model.AccessMultiNodeMultiWriter}
	} else if c.has("ReadOnlyMany") && len(c.AccessModes) == 1 {
		modes = []string{model.AccessMultiNodeReader}
	}
	capabilities := seq.Map(modes, func(mode string) map[string]string { return map[string]string{"access_mode": mode} })
	file := map[string]any{
		"type": model.VolumeTypeCSI, "id": c.source, "namespace": d.namespace, "external_id": source.VolumeHandle, "capability": capabilities,
		"plugin_id": cmp.Or(d.all.options.PluginFor(source.Driver), source.Driver),
	}
	if len(source.VolumeAttributes) > 0 {
		file["context"] = source.VolumeAttributes
	}
	if source.FsType != "" || len(v.spec.MountOptions) > 0 {
		file["mount_options"] = map[string]any{"fs_type": source.FsType, "mount_flags": v.spec.MountOptions}
	}
	text, _ := json.Marshal(file) // it holds only strings
	return strings.ReplaceAll(string(text), "'", `\u0027`)
}

// storageClass is what a StorageClass says about the volumes of its claims.
type storageClass struct {
	*document
	provisioner, fsType string
	options             []string
	parameters          map[string]string
	// secrets and secretNamespaces hold the distinct Secret names and namespaces that the class gives for the various CSI calls.
	secrets, secretNamespaces map[string]bool
}

// readClass reads a StorageClass for the claims in the same files. The class is not stored, because each claim's record keeps the result.
func (d *document) readClass() {
	class := &storageClass{document: d, provisioner: child(d.node, "provisioner").Value}
	for _, option := range child(d.node, "mountOptions").Content {
		class.options = append(class.options, resolve(option).Value)
	}
	class.parameters, class.secrets, class.secretNamespaces = map[string]string{}, map[string]bool{}, map[string]bool{}
	for _, p := range pairs(child(d.node, "parameters")) {
		switch key, reserved := strings.CutPrefix(p.key.Value, "csi.storage.k8s.io/"); {
		case strings.EqualFold(key, "fstype"):
			class.fsType = p.value.Value
		case reserved && strings.HasSuffix(key, "secret-name"):
			class.secrets[p.value.Value] = true
		case reserved && strings.HasSuffix(key, "secret-namespace"):
			class.secretNamespaces[p.value.Value] = true
		default:
			class.parameters[p.key.Value] = p.value.Value
		}
	}
	d.all.classes[d.name] = class
	if d.earlier {
		return
	}
	if id := cmp.Or(d.all.options.PluginFor(d.name), d.all.options.PluginFor(class.provisioner)); id != "" {
		d.note(0, mapped, "its claims in these files are volumes of the CSI plugin %q", id)
	} else {
		d.note(0, dropped, "no CSI plugin is known that has its name or is its provisioner, so its claims are host volumes")
	}
}

// classSecret returns the path of the variable that holds the Secret named by a claim's StorageClass, or "". An existing volume
// keeps its current secrets.
func (d *document) classSecret(c *claim, exists bool) string {
	class := c.chosenBy
	names := keys(class.secrets)
	if len(names) == 0 || exists {
		return ""
	}
	name := strings.NewReplacer("${pvc.name}", c.source, "${pvc.namespace}", d.namespace).Replace(names[0])
	if len(names) > 1 || strings.Contains(name, "${") {
		class.note(class.line("parameters"), refused, "parameters: a volume has one Secret for all calls of its plugin, so name one in place of %s",
			strings.Join(names, ", "))
		return ""
	}
	for _, namespace := range keys(class.secretNamespaces) {
		if namespace != d.namespace && namespace != "${pvc.namespace}" {
			d.note(c.line("storageClassName"), differs, "storageClassName: the Secret %q is read from the claim's namespace, not from %s", name, namespace)
		}
	}
	return kube.Key{Kind: "Secret", Name: name}.VariablePath()
}

// readStoredClasses adds the cluster's StorageClasses to those of the files.
func (c *converter) readStoredClasses() {
	for _, n := range c.clusterObjects("storage.k8s.io", "StorageClass") {
		if name := nameOf(n); c.classes[name] == nil {
			d := &document{all: c, name: name, earlier: true, place: convert.Place{File: "the cluster", Object: "StorageClass " + name}}
			d.node = n
			d.readClass()
		}
	}
}

// defaultClass returns the class of claims that name none, or nil.
func (c *converter) defaultClass() *storageClass {
	for _, name := range keys(c.classes) {
		if child(c.classes[name].node, "metadata", "annotations", "storageclass.kubernetes.io/is-default-class").Value == "true" {
			return c.classes[name]
		}
	}
	return nil
}
