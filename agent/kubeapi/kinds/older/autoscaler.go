package older

import (
	"strings"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// carried is the prefix of the annotations in which autoscaling/v1 keeps the fields of later versions.
const carried = "autoscaling.alpha.kubernetes.io/"

// UpgradeAutoscaler gives a HorizontalPodAutoscaler the form of autoscaling/v2.
func UpgradeAutoscaler(object jsontree.Map) {
	spec := jsontree.At(object, "spec")
	if spec == nil {
		return
	}
	annotations := jsontree.At(object, "metadata", "annotations")
	for _, key := range []string{"metrics", "behavior"} {
		text, _ := annotations[carried+key].(string)
		// An annotation that cannot be parsed is kept, so that the converter rejects it.
		if value, _, err := jsontree.Parse([]byte(text)); err == nil {
			spec[key] = value
			delete(annotations, carried+key)
		}
	}
	lowerKeys(spec["behavior"])
	put(spec, take(spec, "scaleRef"), "scaleTargetRef")
	for _, metric := range jsontree.Items(spec["metrics"]) {
		put(metric, "Resource", "type")
		for _, source := range metric {
			upgradeMetric(jsontree.At(source))
		}
	}
	percent := take(spec, "targetCPUUtilizationPercentage")
	put(spec, percent, "cpuUtilization", "targetPercentage")
	if percent := jsontree.At(take(spec, "cpuUtilization"))["targetPercentage"]; percent != nil {
		cpu := jsontree.Map{"name": "cpu", "target": jsontree.Map{"type": "Utilization", "averageUtilization": percent}}
		others, _ := spec["metrics"].([]any)
		spec["metrics"] = append([]any{jsontree.Map{"type": "Resource", "resource": cpu}}, others...)
	}
}

// lowerKeys lowercases the first letter of each key, because Kubernetes capitalizes the keys in its behavior annotation.
func lowerKeys(value any) {
	for _, item := range jsontree.Items(value) {
		lowerKeys(item)
	}
	object := jsontree.At(value)
	for key, field := range object {
		lowerKeys(field)
		if key != "" && key[0] >= 'A' && key[0] <= 'Z' {
			put(object, take(object, key), strings.ToLower(key[:1])+key[1:])
		}
	}
}

// upgradeMetric rewrites a metric's source of autoscaling/v2beta1.
func upgradeMetric(source jsontree.Map) {
	if jsontree.At(source, "target")["kind"] != nil {
		put(source, take(source, "target"), "describedObject")
	}
	put(source, take(source, "metricName"), "metric", "name")
	put(source, take(source, "selector"), "metric", "selector")
	put(source, take(source, "metricSelector"), "metric", "selector")
	// If several of these targets are set, the first in this list wins.
	for _, t := range []struct{ old, key, kind string }{
		{"targetAverageValue", "averageValue", "AverageValue"}, {"averageValue", "averageValue", "AverageValue"},
		{"targetAverageUtilization", "averageUtilization", "Utilization"}, {"targetValue", "value", "Value"},
	} {
		if value := take(source, t.old); value != nil {
			put(source, jsontree.Map{"type": t.kind, t.key: value}, "target")
		}
	}
}

// DowngradeAutoscaler gives an autoscaler of autoscaling/v2 the form of v1. UpgradeAutoscaler restores its spec.
func DowngradeAutoscaler(object jsontree.Map) {
	spec, status := jsontree.At(object, "spec"), jsontree.At(object, "status")
	metrics, _ := take(spec, "metrics").([]any)
	// Only the first metric can move to v1's CPU field, or converting back would change the order of the list.
	if len(metrics) > 0 && cpuPercent(metrics[0], "target") != nil {
		spec["targetCPUUtilizationPercentage"] = cpuPercent(metrics[0], "target")
		metrics = metrics[1:]
	}
	if len(metrics) > 0 {
		put(object, string(jsontree.Encode(metrics)), "metadata", "annotations", carried+"metrics")
	}
	if behavior := take(spec, "behavior"); behavior != nil {
		put(object, string(jsontree.Encode(behavior)), "metadata", "annotations", carried+"behavior")
	}
	for _, metric := range jsontree.Items(take(status, "currentMetrics")) {
		put(status, cpuPercent(metric, "current"), "currentCPUUtilizationPercentage")
	}
}

func cpuPercent(metric any, key string) any {
	if resource := jsontree.At(metric, "resource"); resource["name"] == "cpu" && jsontree.At(resource, "target")["averageValue"] == nil {
		return jsontree.At(resource, key)["averageUtilization"]
	}
	return nil
}
