package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/mesh"
)

const (
	admissionVersion = "admissionregistration.k8s.io/v1"
	postPolicy       = "POST /apis/" + admissionVersion + "/validatingadmissionpolicies"
	postBinding      = "POST /apis/" + admissionVersion + "/validatingadmissionpolicybindings"
)

// admissionPolicy judges new ServiceAccounts.
func admissionPolicy(name, paramKind, validations string) string {
	return fmt.Sprintf(`{"metadata":{"name":%q},"spec":{"paramKind":{"apiVersion":"v1","kind":%q},"validations":[%s],"matchConstraints":
		{"resourceRules":[{"apiGroups":[""],"apiVersions":["v1"],"operations":["CREATE"],"resources":["serviceaccounts"]}]}}}`, name, paramKind, validations)
}

func policyBinding(name, policy, ref string) string {
	return fmt.Sprintf(`{"metadata":{"name":%q},"spec":{"policyName":%q,"validationActions":["Deny"],"paramRef":{%s,"parameterNotFoundAction":"Allow"}}}`,
		name, policy, ref)
}

func TestKubePolicyQuotesOnlyWhatItsWriterMayRead(t *testing.T) {
	root, _ := startTeams(t)
	writer := root.account("writer")
	grant := func(name, resources string) {
		root.post(201, rbacVersion, "ClusterRole", "", name, allowing(allVerbs, resources))
		root.post(201, rbacVersion, "ClusterRoleBinding", "", name, binding("ClusterRole", name, "writer"))
	}
	grant("policies", "validatingadmissionpolicies validatingadmissionpolicybindings")
	root.grant("writer", "get", "secrets")
	const quote = `{"expression":"false","messageExpression":"params.data.password"}`
	writer.mentions(writer.do(403, postPolicy, admissionPolicy("p", "Secret", quote)).text(), "read its parameters")
	writer.do(403, postBinding, policyBinding("b", "p", `"namespace":"shop","name":"db"`)) // its kind is not known yet
	root.do(201, postPolicy, admissionPolicy("p", "Secret", quote))
	for _, ref := range []string{`"namespace":"bank","name":"db"`, `"namespace":"bank","selector":{}`, `"name":"db"`} {
		writer.do(403, postBinding, policyBinding("b", "p", ref))
	}
	writer.do(201, postBinding, policyBinding("b", "p", `"namespace":"shop","name":"db"`))
	merge := func(post string) string { return strings.Replace(post, "POST", "MERGE", 1) }
	writer.do(403, merge(postBinding)+"/b", `{"spec":{"paramRef":{"namespace":"bank"}}}`)
	writer.do(200, merge(postPolicy)+"/p", `{"metadata":{"labels":{"a":"b"}}}`)
	grant("secrets", "secrets")
	writer.do(201, postPolicy, admissionPolicy("q", "Secret", quote))
}

func TestKubePoliciesHaveALimitOfSize(t *testing.T) {
	f := startFront(t)
	large := `{"expression":"true","message":"` + strings.Repeat("x", 1100<<10) + `"}`
	for _, name := range []string{"a", "b", "c"} {
		f.do(201, postPolicy, admissionPolicy(name, "Secret", large))
	}
	f.mentions(f.do(403, postPolicy, admissionPolicy("d", "Secret", large)).text(), "4 MiB together")
}

func TestKubeDefaultsThatAreWrittenOutGetNoWarning(t *testing.T) {
	f := startFront(t)
	pod := deployment("web", `,"env":[{"name":"TLS_SECRET_NAME","value":"web-certificate"}]`,
		`,"enableServiceLinks":true,"securityContext":{"fsGroupChangePolicy":"Always"}`)
	service := strings.Replace(webService, `"ports":[{`, `"ports":[{"appProtocol":"http",`, 1)
	if got := f.do(201, "POST "+deploymentsPath, pod).warnings + f.do(201, "POST "+inDefault+"services", service).warnings; got != "" {
		t.Error(got)
	}
}

func TestKubeNetworkPoliciesBeforeTheirPodsGetOneWarning(t *testing.T) {
	f := startFront(t)
	f.propose(&fsm.SetMesh{Config: mesh.Config{Mode: mesh.On, Range: mesh.DefaultRange, Port: mesh.DefaultPort}})
	warnings := 0
	for _, name := range []string{"a", "b"} {
		policy := `{"metadata":{"name":"` + name + `"},"spec":{"podSelector":{},"ingress":[{"ports":[{"port":"` + name + `"}]}]}}`
		warnings += strings.Count(f.do(201, "POST /apis/networking.k8s.io/v1/namespaces/default/networkpolicies", policy).warnings, "waits for a selected pod")
	}
	if warnings != 1 {
		t.Errorf("got %d warnings", warnings)
	}
}
