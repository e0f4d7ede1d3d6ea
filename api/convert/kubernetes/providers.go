package kubernetes

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
)

// recordProviders is the item of a record that names the APIs on whose programs the object relies: an autoscaler's metrics adapters,
// or the cert-manager that renews a Secret. They are found when the object is written, so installing one changes no job by itself.
const recordProviders = "providers"

const certManager = "cert-manager.io"

// findRenewer records that the cluster's own cert-manager has written a Secret. A copy from another cluster would expire.
func (d *document) findRenewer() {
	if name := d.Metadata.Annotations[certManager+"/certificate-name"]; name != "" && d.all.editing && !d.earlier {
		if slices.ContainsFunc(d.all.clusterObjects(certManager, "Certificate"), func(n *yaml.Node) bool { return nameOf(n) == name }) {
			d.providers = certManager
		}
	}
}

// clusterObjects returns the cluster's objects of a kind that is not converted.
func (c *converter) clusterObjects(group, kind string) (objects []*yaml.Node) {
	if c.options.ClusterObjects == nil {
		return nil
	}
	for _, manifest := range c.options.ClusterObjects(group, kind) {
		if parsed, err := readJSON(manifest); err == nil {
			objects = append(objects, parsed.root)
		}
	}
	return objects
}

// adapterOf returns the API of the adapter that serves a type of metric, or "".
func (a *autoscaler) adapterOf(kind string) string {
	api := autoscale.CustomMetrics
	if kind == "External" {
		api = autoscale.ExternalMetrics
	}
	serves := func(n *yaml.Node) bool { return child(n, "spec", "group").Value == api }
	switch {
	case hasWord(a.providers, api):
	case !a.earlier && slices.ContainsFunc(a.all.clusterObjects("apiregistration.k8s.io", "APIService"), serves):
		a.providers += " " + api
	default:
		return ""
	}
	return api
}

// adapterMetric has the leader ask an adapter, as Kubernetes does.
func (a *autoscaler) adapterMetric(kind string, s *metricSource, m *model.ScalingMetric) *model.ScalingMetric {
	path, query := s.metricName(), url.Values{"metricLabelSelector": {s.selector().text()}}
	switch kind {
	case "External":
		query = url.Values{"labelSelector": query["metricLabelSelector"]}
	case "Pods":
		var pods selector
		a.of.read(a.of.spec.Selector, "selector", &pods)
		path = "pods/*/" + path
		query.Set("labelSelector", pods.text())
	default:
		plural := strings.ToLower(cmp.Or(s.DescribedObject.Kind, s.Target.Kind)) + "s"
		plural = strings.NewReplacer("sss/", "sses", "cys/", "cies", "/", "").Replace(plural + "/")
		if group, _, named := strings.Cut(s.DescribedObject.APIVersion, "/"); named {
			plural += "." + group
		}
		path = plural + "/" + cmp.Or(s.DescribedObject.Name, s.Target.Name) + "/" + path
	}
	m.Name = notInLabelName().ReplaceAllString(s.metricName(), "_")
	m.Query = a.adapterOf(kind) + "/" + path + "?" + query.Encode()
	a.note(s.line("metric"), mapped, "the metrics adapter is asked for %s", m.Query)
	return m
}
