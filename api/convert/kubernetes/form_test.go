package kubernetes

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// editor keeps the objects of a namespace as the Kubernetes API does.
type editor struct {
	t           *testing.T
	late, whole bool
	rows        []*kube.Object
	written     map[string]string // jobs and policies by name
	converted   int               // the stored objects in the last edit
}

func (n *editor) send(text string, deletes bool) {
	n.t.Helper()
	roots, err := convert.Documents(convert.Source{Data: []byte(text)})
	if err != nil {
		n.t.Fatal(err)
	}
	row := &kube.Object{Key: kube.Key{Namespace: "default", Kind: child(roots[0], "kind").Value, Name: nameOf(roots[0])}}
	if !deletes {
		row.Manifest, _ = json.Marshal(plainData(roots[0]))
	}
	edit := &Edit{Kind: row.Key.Kind, Name: row.Key.Name, Manifest: row.Manifest, Items: func(string) map[string]string { return nil }}
	links, at := []*Links{LinksOf(row)}, slices.IndexFunc(n.rows, func(o *kube.Object) bool { return o.Key == row.Key })
	if at >= 0 {
		links, edit.SamePods = append(links, LinksOf(n.rows[at])), kube.SamePods(n.rows[at].Manifest, row.Manifest)
	}
	for i, needed := range Scope(seq.Map(n.rows, LinksOf), links...) {
		if needed || n.whole {
			edit.Records = append(edit.Records, n.rows[i].Record())
		}
	}
	out, err := edit.Convert(convert.Options{
		Namespace: "default", InCluster: n.late, Network: func() convert.Network { return convert.NetworkOn },
	})
	if err != nil || len(out.Refusals) > 0 {
		n.t.Fatalf("%s: got %v and %+v, want no refusal", text, err, out)
	}
	row.Job, row.Memo, n.converted = out.Job, out.Memo, len(edit.Records)
	switch {
	case deletes:
		n.rows = slices.Delete(n.rows, at, at+1)
	case at >= 0:
		n.rows[at] = row
	default:
		n.rows = append(n.rows, row)
	}
	for _, w := range out.Workloads {
		n.written[w.After.ID] = string(w.After.HCL) + w.Waiting
	}
	for _, p := range out.Policies {
		rules, _ := json.Marshal(p.Rules)
		n.written["policy "+p.Name] = string(rules)
	}
}

func app(name, inSpec, inContainer, inPod string) string {
	return fmt.Sprintf("{kind: Deployment, metadata: {name: %s}, spec: {template: {metadata: {labels: {app: %[1]s}}, "+
		"spec: {containers: [{name: c, image: i, ports: [{name: %[1]s, containerPort: 80}], %[3]s}], %[4]s}}, %[2]s}}", name, inSpec, inContainer, inPod)
}

func serviceFor(name, selector string) string {
	return fmt.Sprintf("{kind: Service, metadata: {name: %s}, spec: {selector: {%s}, ports: [{port: 80}]}}", name, selector)
}

func TestWorkloadTurnsLateOnlyWithItsPods(t *testing.T) {
	const pod = "{kind: Pod, metadata: {name: p, labels: {role: %s}}, spec: {containers: [{name: c, image: i}]}}"
	n := &editor{t: t, written: map[string]string{}}
	for _, text := range []string{app("web", "", "", ""), serviceFor("front", "app: web"), fmt.Sprintf(pod, "a")} {
		n.send(text, false)
	}
	n.late = true
	for _, step := range []struct {
		text, job     string
		changes, late bool
	}{
		{app("web", "revisionHistoryLimit: 3", "", ""), "web", false, false},
		{fmt.Sprintf(pod, "b"), "p", false, false},
		{fmt.Sprintf(pod, "c"), "p", false, false},
		{serviceFor("second", "app: web"), "web", true, false},
		{app("web", "paused: true", "args: [a]", ""), "web", false, false},
		{app("web", "paused: true", "args: [b]", ""), "web", false, false},
		{app("web", "", "args: [b]", ""), "web", true, true},
		{serviceFor("third", "app: web"), "web", false, true},
		{app("web", "", "args: [b]", ""), "web", false, true},
	} {
		before := n.written[step.job]
		n.send(step.text, false)
		if job := n.written[step.job]; (job != before) != step.changes || strings.Contains(job, model.PodChecks) != step.late {
			t.Fatalf("want %+v, got\n%s\nafter\n%s", step, job, before)
		}
	}
}

func TestScopeGivesTheJobsOfTheWholeNamespace(t *testing.T) {
	tier.CI(t)
	const claim, mount = "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]", "volumeMounts: [{name: v, mountPath: /v}]"
	ingress := func(name, host, service, more string) string {
		return fmt.Sprintf("{kind: Ingress, metadata: {name: %s}, spec: {rules: [{host: %s, http: {paths: [{path: /%[1]s, pathType: Prefix, "+
			"backend: {service: {name: %[3]s, port: {number: 80}}}}]}}], %s}}", name, host, service, more)
	}
	documents := []string{
		app("a", "", mount, claim), app("b", "", mount, claim), app("c", "replicas: 3", "args: [$(SA_SERVICE_PORT)]", "serviceAccountName: robot"),
		app("d", "", "env: [{name: K, valueFrom: {configMapKeyRef: {name: settings, key: k}}}]", ""), app("e", "", "resources: {requests: {cpu: 1}}", ""),
		"{kind: Pod, metadata: {name: a}, spec: {containers: [{name: c, image: i}]}}",
		serviceFor("sa", "app: a"), serviceFor("sd", "app: d"), serviceFor("se", "app: e, role: primary"),
		ingress("i", "x.example.com", "sa", ""), ingress("j", "x.example.com", "sd", "tls: [{hosts: [x.example.com], secretName: tls}]"),
		ingress("k", "y.example.com", "se", ""),
		"{kind: Secret, metadata: {name: tls}, stringData: {tls.crt: a}}", "{kind: ConfigMap, metadata: {name: settings}, data: {other: a}}",
		"{kind: ServiceAccount, metadata: {name: robot}, automountServiceAccountToken: false}",
		"{kind: ServiceAccount, metadata: {name: default}, automountServiceAccountToken: false}",
		"{kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce]}}",
		"{kind: PersistentVolume, metadata: {name: nas}, spec: {accessModes: [ReadWriteOnce], nfs: {server: nas, path: /x}}}",
		"{kind: PodDisruptionBudget, metadata: {name: p}, spec: {minAvailable: 1, selector: {matchExpressions: [{key: app, operator: In, values: [c]}]}}}",
		"{kind: HorizontalPodAutoscaler, metadata: {name: h}, spec: {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: e}}}",
		"{kind: NetworkPolicy, metadata: {name: n}, spec: {podSelector: {}, ingress: [{ports: [{port: b}]}]}}",
	}
	for seed := range uint64(20) {
		dice := rand.New(rand.NewPCG(seed, 0))
		scoped, whole := &editor{t: t, late: true, written: map[string]string{}}, &editor{t: t, late: true, whole: true, written: map[string]string{}}
		for round := range 3 {
			for _, i := range dice.Perm(len(documents) - int(seed%2)) { // the policy ties all workloads together
				scoped.send(documents[i], round == 2)
				whole.send(documents[i], round == 2)
				for name, want := range whole.written {
					if got := scoped.written[name]; got != want {
						t.Fatalf("seed %d, round %d, after %s\ngot %s\nwant %s", seed, round, documents[i], got, want)
					}
				}
			}
		}
	}
}

func TestScopeDoesNotGrowWithTheNamespace(t *testing.T) {
	n := &editor{t: t, late: true, written: map[string]string{}}
	n.send("{kind: ConfigMap, metadata: {name: shared}, data: {a: b}}", false)
	for i := range 20 {
		name := fmt.Sprint("app", i)
		for _, text := range []string{serviceFor(name, "app: "+name), app(name, "", "envFrom: [{configMapRef: {name: shared}}]", "")} {
			n.send(text, false)
			if n.converted > 2 {
				t.Fatalf("%s is converted with %d objects, want its Service and its ConfigMap", name, n.converted)
			}
		}
	}
}

func TestServiceVariablesLeaveAJobOnlyWithItsPods(t *testing.T) {
	n := &editor{t: t, late: true, written: map[string]string{}}
	old := app("web", "", "args: [$(DB_SERVICE_PORT), $(DB_PORT)]", "enableServiceLinks: false")
	n.send(serviceFor("db", "app: db"), false)
	n.send(old, false)
	delete(n.rows[1].Memo, memoLinks) // as an older release has stored it
	n.send(old, false)
	for _, step := range []struct {
		text, want string
		changes    bool
	}{
		{old, `["80", "$(DB_PORT)"]`, false},
		{old, `["80", "$(DB_PORT)"]`, false},
		{app("web", "", "args: [$(NEW_SERVICE_HOST), $$(DB_PORT)]", ""), `["${NOMAD_META_STEPPE_LINK_NEW_SERVICE_HOST}", "$(DB_PORT)"]`, true},
		{serviceFor("new", "app: db"), kube.MetaLink, false},
		{app("web", "", "args: [$(DB_PORT)], env: [{name: DB_PORT, value: own}]", ""), `["own"]`, true},
		{old, kube.MetaNoLinks, true},
	} {
		before := n.written["web"]
		n.send(step.text, false)
		if job := n.written["web"]; (job != before) != step.changes || !strings.Contains(job, step.want) {
			t.Fatalf("want %+v, got\n%s\nafter\n%s", step, job, before)
		}
	}
}
