package kubeapi

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kubeversion "k8s.io/apimachinery/pkg/version"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/version"
)

// minorVersion is the Kubernetes release whose API this package implements. Helm charts use it to choose their objects.
const minorVersion = "34"

// wholeDiscovery is the type of a document with all resources, which saves a client one request for each group.
const wholeDiscovery = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"

// servePublic answers the paths that need no token, and reports whether the request was for one.
func (q *request) servePublic() bool {
	switch strings.Trim(q.r.URL.Path, "/") {
	case "version":
		_ = q.send(http.StatusOK, kubeversion.Info{ // encoding this type cannot fail
			Major: "1", Minor: minorVersion, GitVersion: "v1." + minorVersion + ".0+steppe." + version.Number, GitCommit: version.Commit,
			GoVersion: runtime.Version(), Compiler: runtime.Compiler, Platform: runtime.GOOS + "/" + runtime.GOARCH,
		})
	case "readyz":
		if err := q.catchUp(); err != nil {
			q.sendError(err)
			break
		}
		fallthrough
	case "healthz", "livez":
		_, _ = io.WriteString(q.w, "ok")
	default:
		return false
	}
	return true
}

// serveDiscovery answers the paths that describe the API.
func (q *request) serveDiscovery() error {
	if q.r.Method != http.MethodGet {
		return failure(http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, q.r.URL.Path+" can only be read")
	}
	all, path := q.resources(q.snap), strings.Trim(q.r.URL.Path, "/")
	aggregated := aggregatedVersions(q.snap)
	groups := groupsOf(slices.Concat(all, aggregated))
	switch i := slices.IndexFunc(groups, func(g metav1.APIGroup) bool { return g.Name == q.group }); {
	case path == "metrics":
		return q.serveOwnMetrics()
	case strings.HasPrefix(path, "openapi/"):
		return q.serveOpenAPI(all, strings.TrimPrefix(path, "openapi/"))
	case (path == "api" || path == "apis") && len(aggregated) == 0 && strings.Contains(q.r.Header.Get("Accept"), wholeDiscovery):
		// With an APIService, clients ask for each group instead, so that a broken one spoils only its own.
		body, err := json.Marshal(describeAll(seq.Select(all, func(r *kinds.Resource) bool { return (r.Group == "") == (path == "api") })))
		return q.sendDocument(wholeDiscovery, body, err)
	case path == "api":
		return q.send(http.StatusOK, metav1.APIVersions{TypeMeta: metav1.TypeMeta{Kind: "APIVersions"}, Versions: []string{"v1"}})
	case path == "apis":
		return q.send(http.StatusOK, metav1.APIGroupList{TypeMeta: coreType("APIGroupList"), Groups: groups})
	case q.version == "" && i >= 0:
		groups[i].TypeMeta = coreType("APIGroup")
		return q.send(http.StatusOK, groups[i])
	}
	served := seq.Select(all, func(r *kinds.Resource) bool { return pathOf(r) == path })
	if len(served) == 0 {
		return q.unknownResource()
	}
	list := metav1.APIResourceList{TypeMeta: coreType("APIResourceList"), GroupVersion: served[0].APIVersion()}
	for _, r := range served {
		list.APIResources = append(list.APIResources, describe(r)...)
	}
	return q.send(http.StatusOK, list)
}

func coreType(kind string) metav1.TypeMeta { return metav1.TypeMeta{Kind: kind, APIVersion: "v1"} }

// pathOf returns the path of a resource's group and version, without slashes at its ends.
func pathOf(r *kinds.Resource) string {
	if r.Group == "" {
		return "api/" + r.Version
	}
	return "apis/" + r.APIVersion()
}

// groupsOf lists the API groups other than the core group. A group's preferred version is that of its first resource.
func groupsOf(resources []*kinds.Resource) (groups []metav1.APIGroup) {
	for _, r := range resources {
		v := metav1.GroupVersionForDiscovery{GroupVersion: r.APIVersion(), Version: r.Version}
		switch i := slices.IndexFunc(groups, func(g metav1.APIGroup) bool { return g.Name == r.Group }); {
		case r.Group == "":
		case i < 0:
			groups = append(groups, metav1.APIGroup{Name: r.Group, Versions: []metav1.GroupVersionForDiscovery{v}, PreferredVersion: v})
		case !slices.Contains(groups[i].Versions, v):
			groups[i].Versions = append(groups[i].Versions, v)
		}
	}
	return groups
}

// describe returns a resource and its subresources as discovery lists them.
func describe(r *kinds.Resource) []metav1.APIResource {
	list := []metav1.APIResource{{
		Name: r.Plural, SingularName: r.Singular, Namespaced: r.Namespaced, Kind: r.Kind, Verbs: verbsOf(r), ShortNames: r.ShortNames, Categories: r.Categories,
	}}
	for _, name := range r.Subresources {
		sub := metav1.APIResource{Name: r.Plural + "/" + name, Namespaced: r.Namespaced, Kind: r.Kind, Verbs: []string{"get", "patch", "update"}}
		switch name {
		case "scale":
			sub.Group, sub.Version, sub.Kind = "autoscaling", "v1", "Scale"
		case "eviction":
			sub.Group, sub.Version, sub.Kind, sub.Verbs = "policy", "v1", "Eviction", []string{"create"}
		case "token":
			sub.Group, sub.Version, sub.Kind, sub.Verbs = "authentication.k8s.io", "v1", "TokenRequest", []string{"create"}
		case "log":
			sub.Verbs = []string{"get"}
		case "attach", "exec", "portforward", "proxy":
			sub.Verbs = []string{"create", "get"}
		}
		list = append(list, sub)
	}
	return list
}

// describeAll returns a document of the type wholeDiscovery.
func describeAll(resources []*kinds.Resource) jsontree.Map {
	byVersion := map[string][]jsontree.Map{}
	for _, r := range resources {
		described := describe(r)
		parts := seq.Map(described[1:], func(part metav1.APIResource) jsontree.Map {
			kind := metav1.GroupVersionKind{Group: part.Group, Version: part.Version, Kind: part.Kind}
			return jsontree.Map{"subresource": strings.TrimPrefix(part.Name, r.Plural+"/"), "responseKind": kind, "verbs": part.Verbs}
		})
		byVersion[r.APIVersion()] = append(byVersion[r.APIVersion()], jsontree.Map{
			"resource": r.Plural, "singularResource": r.Singular, "shortNames": r.ShortNames, "categories": r.Categories, "verbs": described[0].Verbs,
			"responseKind": metav1.GroupVersionKind(r.GroupVersionKind()), "subresources": parts,
			"scope": map[bool]string{true: "Namespaced", false: "Cluster"}[r.Namespaced],
		})
	}
	groups := groupsOf(resources)
	if groups == nil {
		groups = []metav1.APIGroup{{Versions: []metav1.GroupVersionForDiscovery{{GroupVersion: "v1", Version: "v1"}}}}
	}
	items := seq.Map(groups, func(g metav1.APIGroup) jsontree.Map {
		versions := seq.Map(g.Versions, func(v metav1.GroupVersionForDiscovery) jsontree.Map {
			return jsontree.Map{"version": v.Version, "resources": byVersion[v.GroupVersion], "freshness": "Current"}
		})
		return jsontree.Map{"metadata": jsontree.Map{"name": g.Name}, "versions": versions}
	})
	return jsontree.Map{"apiVersion": "apidiscovery.k8s.io/v2", "kind": "APIGroupDiscoveryList", "items": items}
}

func verbsOf(r *kinds.Resource) []string {
	switch {
	case r.Role == kinds.Review:
		return []string{"create"}
	case view.Tables(r) == nil:
		return []string{"get", "list"}
	case r.Group == "" && r.Kind == "Node":
		return []string{"get", "list", "patch", "update", "watch"}
	case r.Role == kinds.Derived:
		return []string{"get", "list", "watch"}
	}
	return []string{"create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"}
}

func (q *request) serveOpenAPI(all []*kinds.Resource, path string) error {
	switch path {
	case "v2":
		if strings.Contains(q.r.Header.Get("Accept"), "protobuf") {
			return q.sendDocument("application/octet-stream", openapi.V2(), nil)
		}
		return q.sendSchemas(all, kinds.OpenAPIV2)
	case "v3":
		paths := map[string]map[string]string{}
		for _, r := range all {
			paths[pathOf(r)] = map[string]string{"serverRelativeURL": "/openapi/v3/" + pathOf(r)}
		}
		return q.send(http.StatusOK, map[string]any{"paths": paths})
	}
	served := seq.Select(all, func(r *kinds.Resource) bool { return "v3/"+pathOf(r) == path })
	if len(served) == 0 {
		return q.unknownResource()
	}
	return q.sendSchemas(served, kinds.OpenAPIV3)
}

func (q *request) sendSchemas(served []*kinds.Resource, encode func([]*kinds.Resource) ([]byte, error)) error {
	// Send an ETag, because kubectl requests these documents at every create and apply, and caches them on disk.
	tag := fmt.Sprintf(`"%s-%s-%d"`, version.Number, version.Commit, definitionsIndex(q.snap, served))
	q.w.Header().Set("ETag", tag)
	if q.r.Header.Get("If-None-Match") == tag {
		q.w.WriteHeader(http.StatusNotModified)
		return nil
	}
	var body []byte
	err := q.viewing(func() (err error) {
		body, err = encode(served)
		return err
	})
	return q.sendDocument("application/json", body, err)
}

// definitionsIndex returns a number that changes whenever a CRD does.
func definitionsIndex(snap *state.Snapshot, resources []*kinds.Resource) (sum uint64) {
	for _, r := range resources {
		if row := definitionOf(snap, r); row != nil {
			sum += row.ModifyIndex
		}
	}
	return sum
}

func (q *request) sendDocument(contentType string, body []byte, err error) error {
	if err != nil {
		return apierrors.NewInternalError(err)
	}
	q.w.Header().Set("Content-Type", contentType)
	q.w.Header().Set("Cache-Control", "no-cache, private")
	_, _ = q.w.Write(body) // fails only if the client has disconnected
	return nil
}
