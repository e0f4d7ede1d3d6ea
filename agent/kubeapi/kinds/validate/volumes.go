package validate

import (
	"math"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/internal/optional"
)

// The least and the most seconds for which a projected token is valid.
const shortestToken, longestToken = 600, math.MaxUint32 + 1

// volume passes over the sources that the converter refuses in any case.
func (c checker) volume(v *corev1.VolumeSource) {
	c.exactlyOne(*v, "volume type")
	if s := v.EmptyDir; s != nil && s.SizeLimit != nil {
		c.at("emptyDir", "sizeLimit").want(s.SizeLimit.Sign() >= 0, s.SizeLimit.String(), "must be greater than or equal to 0")
	}
	if s := v.HostPath; s != nil {
		c.at("hostPath", "path").require(s.Path != "", "")
		oneOf(c.at("hostPath", "type"), optional.Value(s.Type),
			"", "DirectoryOrCreate", "Directory", "FileOrCreate", "File", "Socket", "CharDevice", "BlockDevice")
		c.at("hostPath", "path").want(!slices.Contains(strings.Split(s.Path, "/"), ".."), s.Path, "must not contain '..'")
	}
	if s := v.NFS; s != nil {
		c.at("nfs", "server").require(s.Server != "", "")
		c.at("nfs", "path").want(path.IsAbs(s.Path), s.Path, "must be an absolute path")
	}
	if s := v.PersistentVolumeClaim; s != nil {
		c.at("persistentVolumeClaim", "claimName").require(s.ClaimName != "", "")
	}
	if s := v.Ephemeral; s != nil {
		c.at("ephemeral", "volumeClaimTemplate").ephemeralClaim(s.VolumeClaimTemplate)
	}
	if s := v.ConfigMap; s != nil {
		c.at("configMap", "name").require(s.Name != "", "")
		c.at("configMap").keyFiles(s.Items, s.DefaultMode)
	}
	if s := v.Secret; s != nil {
		c.at("secret", "secretName").require(s.SecretName != "", "")
		c.at("secret").keyFiles(s.Items, s.DefaultMode)
	}
	if s := v.DownwardAPI; s != nil {
		c.at("downwardAPI").fieldFiles(s.Items, s.DefaultMode)
	}
	if s := v.Projected; s != nil {
		c.at("projected", "defaultMode").mode(s.DefaultMode)
		c.at("projected", "sources").each(len(s.Sources), func(c checker, i int) { c.projection(&s.Sources[i]) })
	}
}

func (c checker) projection(p *corev1.VolumeProjection) {
	if *p != (corev1.VolumeProjection{}) {
		c.exactlyOne(*p, "source")
	}
	if s := p.ConfigMap; s != nil {
		c.at("configMap", "name").require(s.Name != "", "")
		c.at("configMap").keyFiles(s.Items, nil)
	}
	if s := p.Secret; s != nil {
		c.at("secret", "name").require(s.Name != "", "")
		c.at("secret").keyFiles(s.Items, nil)
	}
	if s := p.DownwardAPI; s != nil {
		c.at("downwardAPI").fieldFiles(s.Items, nil)
	}
	if s := p.ServiceAccountToken; s != nil {
		c.at("serviceAccountToken").file(s.Path, nil)
		between(c.at("serviceAccountToken", "expirationSeconds"), s.ExpirationSeconds, shortestToken, longestToken)
	}
}

func (c checker) mode(mode *int32) {
	c.want(mode == nil || 0 <= *mode && *mode <= 0o777, optional.Value(mode), "must be between 0 and 0777 (octal): in YAML write 0644, and in JSON 420")
}

func (c checker) file(name string, mode *int32) {
	c.at("path").require(name != "", "")
	c.at("path").relative(name)
	c.at("path").want(!strings.HasPrefix(name, ".."), name, "must not start with '..'")
	c.at("mode").mode(mode)
}

func (c checker) keyFiles(items []corev1.KeyToPath, mode *int32) {
	c.at("defaultMode").mode(mode)
	c.at("items").each(len(items), func(c checker, i int) {
		c.at("key").require(items[i].Key != "", "")
		c.file(items[i].Path, items[i].Mode)
	})
}

func (c checker) fieldFiles(items []corev1.DownwardAPIVolumeFile, mode *int32) {
	c.at("defaultMode").mode(mode)
	c.at("items").each(len(items), func(c checker, i int) {
		item := items[i]
		c.file(item.Path, item.Mode)
		c.require((item.FieldRef == nil) != (item.ResourceFieldRef == nil), "one of fieldRef and resourceFieldRef")
		c.at("fieldRef").fieldRef(item.FieldRef, "metadata.labels", "metadata.annotations")
		c.at("resourceFieldRef").resourceRef(item.ResourceFieldRef)
		c.at("resourceFieldRef", "containerName").require(item.ResourceFieldRef == nil || item.ResourceFieldRef.ContainerName != "", "")
	})
}

func (c checker) ephemeralClaim(t *corev1.PersistentVolumeClaimTemplate) {
	c.require(t != nil, "")
	if t != nil {
		c.at("metadata", "name").forbid(t.Name != "", "cannot be set")
		c.at("metadata").metadata(&t.ObjectMeta)
		c.at("spec").claim(&t.Spec)
	}
}

func (c checker) claim(s *corev1.PersistentVolumeClaimSpec) {
	modes := c.at("accessModes")
	modes.require(len(s.AccessModes) > 0, "at least 1 access mode is required")
	modes.each(len(s.AccessModes), func(c checker, i int) {
		oneOf(c, s.AccessModes[i], corev1.ReadWriteOnce, corev1.ReadOnlyMany, corev1.ReadWriteMany, corev1.ReadWriteOncePod)
	})
	modes.forbid(len(s.AccessModes) > 1 && slices.Contains(s.AccessModes, corev1.ReadWriteOncePod), "ReadWriteOncePod goes with no other mode")
	c.at("resources", "requests", "storage").require(s.Resources.Requests.Storage().Sign() > 0, "write a size above 0, such as 1Gi")
	c.at("selector").selector(s.Selector)
	c.at("storageClassName").optional(optional.Value(s.StorageClassName), validation.IsDNS1123Subdomain)
	c.at("volumeAttributesClassName").optional(optional.Value(s.VolumeAttributesClassName), validation.IsDNS1123Subdomain)
	oneOf(c.at("volumeMode"), optional.Value(s.VolumeMode), corev1.PersistentVolumeFilesystem, corev1.PersistentVolumeBlock)
}

func (c checker) storageClass(o *storagev1.StorageClass) {
	c.at("provisioner").text(strings.ToLower(o.Provisioner), content.IsLabelKey)
	oneOf(c.at("reclaimPolicy"), optional.Value(o.ReclaimPolicy), corev1.PersistentVolumeReclaimDelete, corev1.PersistentVolumeReclaimRetain)
	oneOf(c.at("volumeBindingMode"), optional.Value(o.VolumeBindingMode), storagev1.VolumeBindingImmediate, storagev1.VolumeBindingWaitForFirstConsumer)
	c.at("allowedTopologies").each(len(o.AllowedTopologies), func(c checker, i int) {
		terms := o.AllowedTopologies[i].MatchLabelExpressions
		c.at("matchLabelExpressions").each(len(terms), func(c checker, i int) {
			c.at("key").labelName(terms[i].Key)
			c.at("values").require(len(terms[i].Values) > 0, "")
		})
	})
}
