package kubernetes

import (
	"strings"
	"testing"
)

// scaled returns a Deployment with an autoscaler, which is on line 8.
func scaled(deployment, meta, spec string) string {
	return deployment + "{kind: HorizontalPodAutoscaler, metadata: {name: h, " + meta + "}, spec: {" + spec + "}}"
}

const ofWeb = "scaleTargetRef: {kind: Deployment, name: web}, maxReplicas: 5, "

func withMetric(metric string) string {
	return scaled(inContainer("ports: [{containerPort: 80}]"), "", ofWeb+"metrics: ["+metric+"]")
}

func jobOf(t *testing.T, manifest string) string {
	t.Helper()
	report, job, _ := strings.Cut(outcome(t, manifest), "\njob ")
	if job == "" || strings.Contains(report, "# refused") {
		t.Errorf("%s\ngives %s", manifest, report)
	}
	return strings.Join(strings.Fields(job), " ")
}

func TestAutoscalerVersionsAgree(t *testing.T) {
	web := inContainer("ports: [{containerPort: 80}]")
	cpu := withMetric("{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 80}}}")
	for name, c := range map[string]struct{ old, v2 string }{
		"no metric": {scaled(web, "", ofWeb), cpu},
		"v1":        {scaled(web, "", ofWeb+"targetCPUUtilizationPercentage: 80"), cpu},
		"extensions": {scaled(web, "", "scaleRef: {kind: Deployment, name: web, subresource: scale}, maxReplicas: 5, cpuUtilization: {targetPercentage: 80}"),
			cpu},
		"v2beta1": {withMetric("{type: Resource, resource: {name: cpu, targetAverageUtilization: 80}}"), cpu},
		"v2beta1 pods": {
			withMetric("{type: Pods, pods: {metricName: jobs, selector: {matchLabels: {a: b}}, targetAverageValue: 1k}}"),
			withMetric("{type: Pods, pods: {metric: {name: jobs, selector: {matchLabels: {a: b}}}, target: {averageValue: 1000}}}"),
		},
		"v2beta1 object": {
			withMetric("{type: Object, object: {metricName: lag, target: {apiVersion: v1, kind: Service, name: q}, targetValue: 5}}"),
			withMetric("{type: Object, object: {metric: {name: lag}, describedObject: {kind: Service, name: q}, target: {value: 5}}}"),
		},
		"v2beta1 external": {
			withMetric("{type: External, external: {metricName: lag, metricSelector: {matchLabels: {a: b}}, targetAverageValue: 5}}"),
			withMetric("{type: External, external: {metric: {name: lag, selector: {matchLabels: {a: b}}}, target: {averageValue: 5}}}"),
		},
		"v1 annotations": {
			scaled(web, `annotations: {
				autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Resource","resource":{"name":"memory","targetAverageValue":"1Gi"}}]',
				autoscaling.alpha.kubernetes.io/behavior: '{"ScaleUp":null,"ScaleDown":{"StabilizationWindowSeconds":60,"Policies":[{"Type":"Pods",`+
				`"Value":1,"PeriodSeconds":15}]}}'}`, ofWeb),
			scaled(web, "", ofWeb+`metrics: [{type: Resource, resource: {name: memory, target: {averageValue: 1024Mi}}}],
				behavior: {scaleDown: {stabilizationWindowSeconds: 60, policies: [{type: Pods, value: 1, periodSeconds: 15}]}}`),
		},
	} {
		if got, want := jobOf(t, c.old), jobOf(t, c.v2); got != want || !strings.Contains(got, "scaling {") {
			t.Errorf("%s:\n%s\nwant:\n%s", name, got, want)
		}
	}
}

func TestAutoscalerSetsTheCount(t *testing.T) {
	const claim = "{kind: PersistentVolumeClaim, metadata: {name: c}, spec: {accessModes: [ReadWriteOnce], volumeName: p}}\n---\n" +
		"{kind: PersistentVolume, metadata: {name: p}, spec: {accessModes: [ReadWriteOnce], nfs: {server: nas, path: /a}}}\n---\n"
	for _, c := range []struct{ manifest, want string }{
		{scaled(inSpec("Deployment", "replicas: 1"), "", ofWeb+"minReplicas: 3"), "count = 3"},
		{scaled(inSpec("Deployment", "replicas: 9"), "", ofWeb), "count = 5"},
		{scaled(inSpec("Deployment", "replicas: 0"), "", ofWeb), "count = 0"},
		{claim + scaled(withVolume("persistentVolumeClaim: {claimName: c}", ""), "", ofWeb), "multi-node-multi-writer"},
	} {
		if got := jobOf(t, c.manifest); !strings.Contains(got, c.want) {
			t.Errorf("want %s in %s", c.want, got)
		}
	}
}

func TestAutoscalerProblems(t *testing.T) {
	web := inContainer("")
	const cpu = "{type: Resource, resource: {name: cpu, targetAverageUtilization: 80}}"
	for _, c := range []struct{ manifest, start, cause string }{
		{scaled(web, "", "scaleTargetRef: {kind: Deployment, name: other}, maxReplicas: 5"), "# differs f:8", `no Deployment "other"`},
		{scaled(web, "", ofWeb), "# differs f:8", "requests no cpu"},
		{scaled(web, "", "scaleTargetRef: {kind: DaemonSet, name: web}, maxReplicas: 5"), "# refused f:8", "has no replicas"},
		{scaled(web, "", ofWeb) + "\n---\n{kind: HorizontalPodAutoscaler, metadata: {name: i}, spec: {" + ofWeb + "}}",
			"# refused f:10", "scales the same workload"},
		{scaled(web, "", ofWeb+"metrics: [{type: Pods, pods: {metricName: a, targetAverageValue: 1}}]"), "# refused f:8", "prometheus.io/port"},
		{withMetric(cpu + "," + cpu), "# refused f:8", "has a target already"},
		{withMetric("{type: Resource, resource: {name: gpu, targetAverageUtilization: 1}}"), "# refused f:8", "write cpu or memory"},
		{withMetric("{type: ContainerResource, containerResource: {name: cpu, container: x, targetAverageUtilization: 1}}"),
			"# refused f:8", `no container "x"`},
		{withMetric("{type: External, external: {metricName: 'a.com|b', targetValue: 1}}"), "# refused f:8", "only Prometheus is asked"},
		{withMetric("{type: Object, object: {metricName: rps, target: {kind: Ingress, name: i}, targetValue: 1}}"), "# refused f:8", "no route leads to"},
		{scaled(web, "", "scaleTargetRef: {kind: Deployment, name: web}"), "error f:8", "maxReplicas must be at least 1"},
		{scaled(web, "", "maxReplicas: 2"), "error f:8", "needs the kind and the name"},
		{withMetric("{type: Pods}"), "error f:8", "needs the field pods"},
		{withMetric("{type: Resource, resource: {name: cpu}}"), "error f:8", "the target needs"},
		{withMetric("{type: Pods, pods: {metricName: a, targetAverageValue: NaN}}"), "error f:8", "write a quantity"},
		{scaled(web, "annotations: {autoscaling.alpha.kubernetes.io/metrics: '[{'}", ofWeb), "error f:8", "is not JSON"},
	} {
		r, err := run(c.manifest)
		got := "error "
		if err != nil {
			got += err.Error()
		} else {
			for _, n := range r.Notes {
				if strings.Contains(n.Text, c.cause) {
					got = "# " + string(n.Verdict) + " " + n.Place.String() + ": " + n.Text
				}
			}
		}
		if !strings.HasPrefix(got, c.start) || !strings.Contains(got, c.cause) {
			t.Errorf("%s\nwant %s … %s; got %s", c.manifest, c.start, c.cause, got)
		}
	}
}
