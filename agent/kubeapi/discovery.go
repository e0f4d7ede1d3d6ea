package kubeapi

import (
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
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/version"
)

// minorVersion is the Kubernetes release whose API this package implements. Helm charts use it to choose their objects.
const minorVersion = "34"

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
	if err := q.catchUp(); err != nil { // sync with the leader: a client that just created a CRD expects to see it
		return err
	}
	all, path := q.resources(q.snap), strings.Trim(q.r.URL.Path, "/")
	groups := groupsOf(all)
	switch i := slices.IndexFunc(groups, func(g metav1.APIGroup) bool { return g.Name == q.group }); {
	case strings.HasPrefix(path, "openapi/"):
		return q.serveOpenAPI(all, strings.TrimPrefix(path, "openapi/"))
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
		case "log":
			sub.Verbs = []string{"get"}
		case "attach", "exec", "portforward":
			sub.Verbs = []string{"create", "get"}
		}
		list = append(list, sub)
	}
	return list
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
		body, err := kinds.OpenAPIV2(all)
		if !strings.Contains(q.r.Header.Get("Accept"), "protobuf") {
			return failure(http.StatusNotAcceptable, metav1.StatusReasonNotAcceptable, "/openapi/v2 is served as protobuf only: /openapi/v3 has JSON")
		}
		return q.sendDocument("application/octet-stream", body, err)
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
	// Send an ETag, because kubectl requests these documents at every create and apply, and caches them on disk.
	tag := fmt.Sprintf(`"%s-%s-%d"`, version.Number, version.Commit, definitionsIndex(q.snap, served))
	q.w.Header().Set("ETag", tag)
	if q.r.Header.Get("If-None-Match") == tag {
		q.w.WriteHeader(http.StatusNotModified)
		return nil
	}
	body, err := kinds.OpenAPIV3(served)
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
