package agent

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

const (
	rbacVersion = "rbac.authorization.k8s.io/v1"
	allVerbs    = "get list create patch delete"
	// shopPolicy has no host volume, no exec and only some Secrets.
	shopPolicy = `namespace "shop" {
		capabilities = ["list-jobs", "read-job", "submit-job", "host-volume-create"]
		variables {
			path "configmaps/*" { capabilities = ["read", "write", "destroy"] }
			path "secrets/open*" { capabilities = ["read", "write", "destroy"] }
		}
	}`
)

// collection returns the path of a kind's objects. The namespace is empty for the whole cluster.
func collection(apiVersion, kind, namespace string) string {
	path := strings.Replace("/apis/"+apiVersion, "/apis/v1", "/api/v1", 1)
	if namespace != "" {
		path += "/namespaces/" + namespace
	}
	return path + "/" + strings.ToLower(kind) + "s"
}

func (f front) post(status int, apiVersion, kind, namespace, name, rest string) reply {
	f.t.Helper()
	return f.do(status, "POST "+collection(apiVersion, kind, namespace), kubeObject(apiVersion, kind, `"name":"`+name+`"`, rest))
}

func startTeams(t *testing.T) (root, team front) {
	root = startFront(t)
	root.signingKey()
	for _, name := range []string{"shop", "bank"} {
		root.post(201, "v1", "Namespace", "", name, "")
	}
	return root, root.as("team", shopPolicy)
}

// account makes a ServiceAccount in the namespace shop, and returns its client.
func (f front) account(name string) front {
	f.post(201, "v1", "ServiceAccount", "shop", name, "")
	return f.tokenOf(name, "")
}

func (f front) tokenOf(name, spec string) front {
	request := kubeObject("authentication.k8s.io/v1", "TokenRequest", "", `,"spec":{`+spec+`}`)
	return front{f.guarded, f.do(201, "POST /api/v1/namespaces/shop/serviceaccounts/"+name+"/token", request).at("status.token")}
}

func allowing(verbs, resources string) string {
	list := func(words string) []byte { return must(json.Marshal(strings.Fields(words))) }
	return fmt.Sprintf(`,"rules":[{"verbs":%s,"apiGroups":["*"],"resources":%s}]`, list(verbs), list(resources))
}

func binding(kind, role, account string) string {
	return fmt.Sprintf(`,"roleRef":{"kind":%q,"name":%q},"subjects":[{"kind":"ServiceAccount","namespace":"shop","name":%q}]`, kind, role, account)
}

// grant makes a Role and its binding in the namespace shop, both with the account's name.
func (f front) grant(account, verbs, resources string) {
	f.t.Helper()
	f.post(201, rbacVersion, "Role", "shop", account, allowing(verbs, resources))
	f.post(201, rbacVersion, "RoleBinding", "shop", account, binding("Role", account, account))
}

// store writes a role or binding past the Kubernetes API, as Steppe's own API allows. The row claims to have no limits.
func (f front) store(kind, namespace, name, rest string, grants bool) {
	row := kube.Object{
		Key:      kube.Key{Namespace: namespace, Group: kube.RBAC, Kind: kind, Name: name},
		Manifest: []byte(kubeObject(rbacVersion, kind, fmt.Sprintf(`"name":%q,"labels":{"name":%[1]q}`, name), rest)), Ceiling: &acl.Ceiling{},
	}
	must(msg.ObjectsWrite.Call(f.t.Context(), f.servers(), &msg.ObjectsWriteRequest{
		WriteOptions: msg.WriteOptions{AuthToken: f.secret}, Put: []msg.ObjectPut{{Object: row, Overwrite: true, Grants: grants}},
	}))
}

// may reports whether a request gets past the permissions. headers are names and values in turn.
func (f front) may(request, body string, headers ...string) bool {
	method, path, _ := strings.Cut(request, " ")
	r := must(http.NewRequest(method, "http://"+f.ends.HTTP.Advertise+path, strings.NewReader(body)))
	r.Header.Set("Authorization", "Bearer "+f.secret)
	r.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Add(pair[0], pair[1])
	}
	resp := must(f.web.Do(r))
	text := string(must(io.ReadAll(resp.Body)))
	resp.Body.Close()
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusInternalServerError {
		f.t.Errorf("%s: got status %d, want a verdict", request, resp.StatusCode)
	}
	return resp.StatusCode != http.StatusForbidden || strings.Contains(text, "only those with nfs or csi") // Steppe lacks other PersistentVolumes
}

// everyAccess returns requests, with their bodies, for all verbs on kinds of each class in both namespaces. None changes anything.
func everyAccess() (all [][2]string) {
	add := func(namespace string, list ...string) {
		for _, text := range list {
			version, kind, _ := strings.Cut(text, " ")
			path, body := collection(version, kind, namespace), kubeObject(version, kind, `"name":"x"`, "")
			all = append(all, [][2]string{{"GET " + path}, {"GET " + path + "/x"}, {"POST " + path + "?dryRun=All", body}, {"PUT " + path + "/x", body},
				{"PATCH " + path + "/x", "{}"}, {"DELETE " + path + "/x"}, {"DELETE " + path + "?labelSelector=none"}}...)
		}
	}
	for _, namespace := range []string{"shop", "bank"} {
		add(namespace, "v1 Pod", "v1 Secret", "v1 ConfigMap", "v1 Service", "v1 ServiceAccount", "v1 ResourceQuota", "v1 LimitRange",
			"apps/v1 Deployment", "coordination.k8s.io/v1 Lease", rbacVersion+" Role", rbacVersion+" RoleBinding")
		for _, sub := range strings.Fields("log exec attach portforward proxy") {
			all = append(all, [2]string{"GET " + collection("v1", "Pod", namespace) + "/x/" + sub})
		}
		all = append(all, [2]string{"POST " + collection("apps/v1", "Deployment", namespace) + "?dryRun=All", withHostVolume})
	}
	add("", "v1 Namespace", "v1 PersistentVolume", rbacVersion+" ClusterRole", rbacVersion+" ClusterRoleBinding", "apiregistration.k8s.io/v1 APIService",
		"apiextensions.k8s.io/v1 CustomResourceDefinition", "admissionregistration.k8s.io/v1 MutatingWebhookConfiguration")
	return append(all, [][2]string{{"GET /api/v1/nodes"}, {"PATCH /api/v1/nodes/x", "{}"}}...)
}

var withHostVolume = deployment("db", `,"volumeMounts":[{"name":"v","mountPath":"/v"}]`,
	`,"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"disk"}}]`)

// However an account comes by rules that allow everything, it can do what the weakest of their authors can, and no more.
func TestNoRoleExceedsItsAuthor(t *testing.T) {
	root, team := startTeams(t)
	operator := root.as("operator", shopPolicy+"\noperator { policy = \"write\" }")
	all, admin := allowing("*", "*"), func(account string) string { return binding("ClusterRole", "cluster-admin", account) }
	for _, c := range []struct {
		name   string
		author front
		grant  func(name string)
	}{
		{"bound", team, func(name string) { team.store("RoleBinding", "shop", name, admin(name), true) }},
		{"edited", team, func(name string) {
			root.grant(name, "get", "pods")
			team.store("Role", "shop", name, all, true)
		}},
		{"joined", team, func(name string) {
			root.store("RoleBinding", "shop", name, admin("another"), true)
			team.store("RoleBinding", "shop", name, admin(name), true)
		}},
		{"labelled", team, func(name string) {
			team.store("RoleBinding", "shop", name, admin(name), true)
			root.do(200, "MERGE "+collection(rbacVersion, "RoleBinding", "shop")+"/"+name, `{"metadata":{"labels":{"a":"b"}}}`)
		}},
		{"undone", team, func(name string) {
			root.store("RoleBinding", "shop", name, admin(name), true)
			root.do(200, "DELETE "+collection(rbacVersion, "RoleBinding", "shop")+"/"+name, "")
			root.want(200, team.secret, "PUT /v1/trash/rolebinding/"+name+"?namespace=shop", "")
		}},
		{"passed-on", team, func(name string) {
			root.grant("middle", "create", "rolebindings")
			team.store("RoleBinding", "shop", "middle-admin", admin("middle"), true)
			root.account("middle").post(201, rbacVersion, "RoleBinding", "shop", name, admin(name))
		}},
		{"aggregated", operator, func(name string) {
			root.store("ClusterRole", "", name, `,"aggregationRule":{"clusterRoleSelectors":[{"matchLabels":{"name":"part"}}]}`, true)
			root.store("ClusterRoleBinding", "", name, binding("ClusterRole", name, name), true)
			operator.store("ClusterRole", "", "part", all, true)
		}},
		{"administrator", root, func(name string) { root.post(201, rbacVersion, "ClusterRoleBinding", "", name, admin(name)) }},
		{"grouped", team, func(name string) {
			team.store("RoleBinding", "shop", name, `,"roleRef":{"kind":"ClusterRole","name":"cluster-admin"},`+
				`"subjects":[{"kind":"Group","name":"system:serviceaccounts"}]`, true)
			team.store("ClusterRoleBinding", "shop", name, admin(name), true)
		}},
	} {
		account := root.account(c.name)
		if account.may("GET /api/v1/namespaces/shop/configmaps", "") {
			t.Errorf("%s: may list ConfigMaps before it has a role", c.name)
		}
		c.grant(c.name)
		for _, a := range everyAccess() {
			want := c.author.may(a[0], a[1]) && (c.author != team || strings.Contains(a[0], "/shop/"))
			if got := account.may(a[0], a[1]); got != want || c.author == root && !got {
				t.Errorf("%s: %s: allowed = %t, want %t", c.name, a[0], got, want)
			}
		}
		root.want(403, account.secret, "GET /v1/jobs?namespace=shop", "")
	}
	team.mentions(team.do(403, "POST "+collection("apps/v1", "Deployment", "shop"), withHostVolume).at("message"), "host_volume")
}

func TestRolesJudgeVerbsAndNames(t *testing.T) {
	root, team := startTeams(t)
	const secrets = "/api/v1/namespaces/shop/secrets"
	for _, name := range []string{"open", "private"} {
		root.post(201, "v1", "Secret", "shop", name, `,"stringData":{"a":"b"}`)
	}
	lister, named, reader := root.account("lister"), root.account("named"), root.account("reader")
	team.grant("lister", "list watch", "secrets")
	root.expect(lister.do(200, "GET "+secrets, ""), "items.*.metadata.name", "open")
	root.mentions(lister.do(403, "GET "+secrets+"/open", "").at("message"), `User "system:serviceaccount:shop:lister" cannot get resource "secrets"`)
	lister.do(403, "GET /api/v1/secrets", "")

	next := lister.watch(secrets + "?watch=true")
	root.expect(next(), "type", "ADDED")
	root.do(200, "DELETE "+collection(rbacVersion, "RoleBinding", "shop")+"/lister", "")
	root.do(200, "MERGE "+secrets+"/open", `{"stringData":{"a":"c"}}`)
	root.expect(next(), "object.reason", "Forbidden")

	root.grant("named", "patch", "secrets")
	root.store("Role", "shop", "named", `,"rules":[{"verbs":["patch","list"],"apiGroups":[""],"resources":["secrets"],"resourceNames":["open","new"]}]`, true)
	named.do(200, "MERGE "+secrets+"/open", `{"stringData":{"a":"d"}}`)
	named.do(403, "MERGE "+secrets+"/private", `{}`)
	named.do(403, "APPLY "+secrets+"/new?fieldManager=m", kubeObject("v1", "Secret", `"name":"new"`, ""))
	named.do(403, "GET "+secrets, "")
	root.expect(named.do(200, "GET "+secrets+"?fieldSelector=metadata.name=open", ""), "items.*.metadata.name", "open")

	root.grant("reader", "get", "*")
	reader.do(404, "GET /api/v1/namespaces/shop/pods/x/log", "")
	reader.do(403, "GET /api/v1/namespaces/shop/pods/x/exec", "")
}

func TestEscalationIsRefused(t *testing.T) {
	root, team := startTeams(t)
	root.mentions(team.post(403, rbacVersion, "Role", "shop", "r", allowing("create", "pods/exec")).at("message"), "not currently held", "alloc-exec")
	team.post(403, rbacVersion, "RoleBinding", "shop", "r", binding("ClusterRole", "cluster-admin", "a"))
	owner := root.as("owner", strings.Replace(shopPolicy, "capabilities", "policy = \"write\"\ncapabilities", 1))
	owner.post(201, rbacVersion, "RoleBinding", "shop", "r", binding("ClusterRole", "admin", "b"))
	root.mentions(root.post(201, rbacVersion, "ClusterRoleBinding", "", "r", binding("ClusterRole", "view", "b")).warnings, "whoever has the ACL policy")

	a := root.account("a")
	root.grant("a", allVerbs, "roles rolebindings pods")
	a.post(201, rbacVersion, "Role", "shop", "less", allowing("get", "pods"))
	a.post(201, rbacVersion, "RoleBinding", "shop", "less", binding("Role", "less", "b"))
	a.post(403, rbacVersion, "Role", "shop", "more", allowing("*", "pods"))
	a.post(403, rbacVersion, "RoleBinding", "shop", "more", binding("ClusterRole", "view", "a"))
	a.post(404, rbacVersion, "RoleBinding", "shop", "more", binding("Role", "later", "a"))
	a.do(403, "MERGE "+collection(rbacVersion, "Role", "shop")+"/a", "{"+allowing("get", "secrets")[1:]+"}")
	a.do(422, "MERGE "+collection(rbacVersion, "RoleBinding", "shop")+"/less", `{"roleRef":{"name":"a"}}`)
	root.store("Role", "shop", "a", allowing("create escalate bind", "roles rolebindings"), true)
	a.post(201, rbacVersion, "Role", "shop", "more", allowing("*", "pods"))
	a.post(201, rbacVersion, "RoleBinding", "shop", "more", binding("Role", "more", "a"))
}

func TestEarlierRolesHaveNoEffect(t *testing.T) {
	root, team := startTeams(t)
	const pods = "GET /api/v1/namespaces/shop/pods"
	a, path := root.account("a"), collection(rbacVersion, "RoleBinding", "shop")+"/old"
	root.store("RoleBinding", "shop", "old", binding("ClusterRole", "cluster-admin", "a"), false)
	root.mentions(team.do(200, "MERGE "+path, `{"metadata":{"labels":{"a":"b"}}}`).warnings, "still has no effect")
	root.do(200, "DELETE "+path, "")
	root.want(200, rootSecret, "PUT /v1/trash/rolebinding/old?namespace=shop", "")
	root.mentions(a.do(403, pods, "").at("message"), `RoleBinding "old" has no effect`)
	shown := root.do(200, "GET "+path, "").text()
	root.mentions(shown, "has no effect")
	again := root.do(200, "PUT "+path, shown)
	root.mentions(again.warnings, "takes effect now")
	root.expect(again, "metadata.annotations", "map[steppe.io/authors:Bootstrap Token]")
	a.do(200, pods, "")
}

func TestImpersonation(t *testing.T) {
	root, team := startTeams(t)
	flux, other := root.account("flux"), root.account("other")
	root.grant("flux", "impersonate", "serviceaccounts")
	root.grant("tenant", "create", "configmaps")
	const user, group, tenant = "Impersonate-User", "Impersonate-Group", acl.AccountPrefix + "shop:tenant"
	root.post(201, rbacVersion, "ClusterRoleBinding", "", "bank", strings.Replace(binding("ClusterRole", "edit", "a"), "shop", "bank", 1))
	for i, c := range []struct {
		caller  front
		headers []string
		want    bool
	}{
		{root, []string{user, tenant}, true}, {team, []string{user, tenant}, true}, {flux, []string{user, tenant}, true},
		{other, []string{user, tenant}, false}, {root, []string{user, "jane"}, false}, {root, []string{user, "jane", group, "system:masters"}, true},
		{team, []string{user, tenant, group, "system:masters"}, false}, {flux, []string{user, tenant, group, "system:masters"}, false},
		{root, []string{user, acl.AccountPrefix + "bank:a"}, true}, {team, []string{user, acl.AccountPrefix + "bank:a"}, false},
		{flux, []string{user, acl.AccountPrefix + "bank:a"}, false},
	} {
		got := c.caller.may("POST /api/v1/namespaces/shop/configmaps?dryRun=All", kubeObject("v1", "ConfigMap", `"name":"c"`, ""), c.headers...)
		if got != c.want {
			t.Errorf("case %d, %q: allowed = %t, want %t", i, c.headers, got, c.want)
		}
	}
}

func TestAccountTokens(t *testing.T) {
	root, team := startTeams(t)
	a := root.account("a")
	root.grant("a", "list", "pods")
	review := func(token front, audiences string) reply {
		return root.post(201, "authentication.k8s.io/v1", "TokenReview", "", "", fmt.Sprintf(`,"spec":{"token":%q,"audiences":[%s]}`, token.secret, audiences))
	}
	vault := root.tokenOf("a", `"audiences":["vault"]`)
	vault.do(401, "GET /api", "")
	root.expect(review(vault, `"vault"`), "status.user.username", "system:serviceaccount:shop:a")
	root.expect(review(a, `"vault"`), "status.authenticated", "")
	for _, account := range []string{"shop/serviceaccounts/a", "shop/serviceaccounts/default", "kube-system/serviceaccounts/default"} {
		token := front{root.guarded, root.do(201, "POST /api/v1/namespaces/"+account+"/token", "{}").at("status.token")}
		claims := string(must(base64.RawURLEncoding.DecodeString(strings.Split(token.secret, ".")[1])))
		root.mentions(claims, `"aud":["`, `"uid":"`+review(token, "").at("status.user.uid")+`"`) // Vault's login needs both
	}
	root.expect(review(team, ""), "status.user.username", "steppe:token:team")
	a.post(403, "authentication.k8s.io/v1", "TokenReview", "", "", "")
	for verb, want := range map[string]string{"list": "true", "delete": "false"} {
		about := fmt.Sprintf(`"resourceAttributes":{"namespace":"shop","resource":"pods","verb":%q}}`, verb)
		root.expect(a.post(201, "authorization.k8s.io/v1", "SelfSubjectAccessReview", "", "", `,"spec":{`+about), "status.allowed", want)
		about = `,"spec":{"user":"system:serviceaccount:shop:a",` + about
		root.expect(root.post(201, "authorization.k8s.io/v1", "SubjectAccessReview", "", "", about), "status.allowed", want)
	}

	team.do(403, "POST /api/v1/namespaces/bank/serviceaccounts/default/token", "{}")
	a.do(403, "POST /api/v1/namespaces/shop/serviceaccounts/a/token", "{}")
	borrowed := team.tokenOf("a", "")
	root.post(201, rbacVersion, "RoleBinding", "shop", "edit", binding("ClusterRole", "edit", "a"))
	renewed := borrowed.tokenOf("a", "")
	renewed.do(200, "GET /api", "")
	root.want(200, rootSecret, "DELETE /v1/acl/token/"+review(team, "").at("status.user.uid"), "")
	borrowed.do(401, "GET /api", "")
	renewed.do(401, "GET /api", "")
	root.do(200, "DELETE /api/v1/namespaces/shop/serviceaccounts/a", "")
	root.account("a").do(200, "GET /api", "")
	a.do(401, "GET /api", "")
}

func TestAccountWithoutAccessControl(t *testing.T) {
	t.Parallel()
	f := front{guarded: startGuarded(t, "")}
	f.signingKey()
	f.post(201, "v1", "Namespace", "", "shop", "")
	a := f.account("a")
	f.grant("a", "create", "secrets")
	a.post(201, "v1", "Secret", "shop", "s", `,"stringData":{"a":"b"}`)
	a.do(403, "GET /api/v1/namespaces/shop/secrets/s", "")
	for _, path := range []string{"var/secrets/s", "vars", "jobs", "services", "agent/self"} {
		f.want(403, a.secret, "GET /v1/"+path+"?namespace=shop", "")
	}
	client := &auth.Client{Servers: f.servers(), Latch: new(auth.Latch), Now: time.Now}
	if who := must(client.Resolve(t.Context(), a.secret)); who.Management || client.On() {
		t.Errorf("on a client: got %+v, and access control on = %t; want no rights, and off", who, client.On())
	}
}

func TestProvidedObjects(t *testing.T) {
	root, _ := startTeams(t)
	const system, ca = "/api/v1/namespaces/kube-system", "/api/v1/namespaces/shop/configmaps/kube-root-ca.crt"
	uid, cert := root.do(200, "GET "+system, "").at("metadata.uid"), root.do(200, "GET "+ca, "").at("data")
	root.mentions(cert, "BEGIN CERTIFICATE")
	root.expect(root.do(200, "GET "+inDefault+"services/kubernetes", ""), "spec.clusterIP", kube.APIAddress)
	root.mentions(root.do(200, "GET "+collection(rbacVersion, "ClusterRole", "")+"/admin", "").at("rules.*.resources"), "pods/log", "secrets", "roles")
	root.want(404, rootSecret, "GET /v1/namespace/kube-system", "")

	root.as("everywhere", `namespace "*" { policy = "write" }`).post(403, "v1", "ServiceAccount", "kube-system", "a", "")
	root.post(201, "v1", "ServiceAccount", "kube-system", "a", "")
	root.expect(root.do(200, "GET "+system, ""), "metadata.uid", uid)
	root.do(403, "DELETE "+system, "")
	root.do(200, "DELETE /api/v1/namespaces/shop/serviceaccounts", "")
	root.mentions(root.do(200, "DELETE "+ca, "").warnings, "stays as it is")
	root.want(200, rootSecret, "PUT /v1/operator/keyring/rotate", "")
	root.expect(root.do(200, "GET "+ca, ""), "data", cert)
	another := &identity.Signer{Derive: root.srv.server.Secrets().Derive}
	root.mentions(cert, must(another.Authority(t.Context(), kube.APIAuthority)))
	root.do(200, "DELETE /api/v1/namespaces/shop", "")
	root.awaitGone(ca)
}

func TestRolesOutlastThePodsOfADeletedNamespace(t *testing.T) {
	root, _ := startTeams(t)
	const shop = "/api/v1/namespaces/shop"
	a := root.account("a")
	root.grant("a", "patch", "pods")
	root.do(201, "POST "+shop+"/pods",
		kubeObject("v1", "Pod", `"name":"p","finalizers":["example.com/x"]`, `,"spec":{"containers":[{"name":"c","image":"i"}]}`))
	root.do(200, "DELETE "+shop, "")
	root.until("the namespace waits for the pod", func() bool { return strings.Contains(root.do(200, "GET "+shop, "").text(), "example.com/x") })
	a.do(200, "MERGE "+shop+"/pods/p", `{"metadata":{"finalizers":null}}`)
	root.awaitGone(shop)
}

func TestRolesSurviveTheLossOfAllServers(t *testing.T) {
	root, team := startTeams(t)
	root.account("a")
	team.grant("a", "list create", "deployments")
	fresh := front{startGuarded(t, withACL), rootSecret}
	must(0, fresh.restore(root.save(), root.exportKey()))
	fresh.signingKey()
	a, path := fresh.tokenOf("a", ""), collection("apps/v1", "Deployment", "shop")
	a.do(200, "GET "+path, "")
	a.do(403, "POST "+path, withHostVolume)
}

func TestRestoreRevivesNoAccountToken(t *testing.T) {
	root, _ := startTeams(t)
	kept, deleted, replaced := root.account("kept"), root.account("deleted"), root.account("replaced")
	saved := root.save()
	for _, name := range []string{"deleted", "replaced"} {
		root.do(200, "DELETE /api/v1/namespaces/shop/serviceaccounts/"+name, "")
	}
	successor := root.account("replaced")
	must(0, root.restore(saved, root.exportKey()))
	for a, status := range map[front]int{kept: 200, deleted: 401, replaced: 401, successor: 200, root.tokenOf("deleted", ""): 200} {
		a.do(status, "GET /api", "")
	}
}

// The secret with which the Kubernetes API acts for an account has the rights of its role's authors.
func TestDelegationStaysOnTheServers(t *testing.T) {
	root, _ := startTeams(t)
	a, alloc := root.account("a"), root.place("shop", "web")
	root.post(201, rbacVersion, "ClusterRoleBinding", "", "a", binding("ClusterRole", "cluster-admin", "a"))
	running := &model.AllocUpdate{ID: alloc.ID, ClientStatus: model.ClientRunning, Order: 1, TaskStates: map[string]*model.TaskState{
		"t": {State: model.TaskRunning, StartedAt: time.Now()},
	}}
	must(msg.NodeUpdateAllocs.Call(t.Context(), root.servers(),
		&msg.NodeUpdateAllocsRequest{NodeID: ownNode, SecretID: nodeSecret, Updates: []*model.AllocUpdate{running}}))
	seen := make(chan string, 8)
	note := func(ctx context.Context, request any) error {
		headers, _ := metadata.FromIncomingContext(ctx)
		seen <- fmt.Sprintf("%+v %+v", map[string][]string(headers), request) // its own String hides values
		return model.Errorf(model.CodeNotFound, "seen")
	}
	node := rpc.NewServer(rpc.Config{Logger: root.log})
	rpc.Handle(node, msg.ClientMeta, func(ctx context.Context, r *msg.NodeMetaRequest) (*msg.NodeMetaResponse, error) {
		return nil, note(ctx, r)
	})
	rpc.HandleStream(node, msg.ClientOutput, func(ctx context.Context, st *rpc.Stream[msg.OutputFrame, msg.OutputRequest]) error {
		return note(ctx, must(st.Recv()))
	})
	var tunnel sync.WaitGroup
	t.Cleanup(tunnel.Wait)
	tunnel.Go(func() {
		_ = rpc.ServeTunnel(t.Context(), root.servers(), rpc.NodeHello{NodeID: ownNode, Secret: nodeSecret}, node)
	})
	root.until("the node is connected", func() bool { _, ok := root.srv.tunnels.Get(ownNode); return ok })

	a.send("MERGE /api/v1/nodes/n", `{"metadata":{"labels":{"a":"b"}}}`).Body.Close()
	a.send("GET /api/v1/namespaces/shop/pods/"+a.do(200, "GET /api/v1/namespaces/shop/pods", "").at("items.*.metadata.name")+"/log", "").Body.Close()
	root.until("the node has both calls", func() bool { return len(seen) >= 2 })
	a.post(201, "v1", "Secret", "shop", "audited", "")
	audit := func() string { return string(must(os.ReadFile(root.audit.File.Path))) }
	root.until("the write is audited", func() bool { return strings.Contains(audit(), "Name=audited") })
	header, _, _ := strings.Cut(a.secret, ".") // all tokens of a signing key begin with it
	for _, text := range []string{<-seen, <-seen, audit()} {
		if strings.Contains(text, header) || !strings.Contains(text, "system:serviceaccount:shop:a") {
			t.Errorf("got %q, want the account's name and no token", text)
		}
	}
}
