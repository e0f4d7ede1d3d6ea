package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
)

// closedTarget is a job that no caller of TestWhoReachesWhat may reach, with its port and the answer of ps.
type closedTarget struct {
	namespace, job, port string
	scope                reach.Scope
}

// TestWhoReachesCopies continues TestWhoReachesWhat with what takes long to set up: a database, a fork and a preview.
func TestWhoReachesCopies(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	f := newForked(t)
	f.backUp()
	fork := f.fork("-name", "copy")
	f.addPreview()
	f.cli("namespace", "apply", "other")
	f.cli("namespace", "apply", "-reaches-all", "monitoring")
	for _, id := range []string{byNamespace, byOther, byMonitor} {
		f.run(fmt.Sprintf(reachJob, id, callerNamespaces[id], "system", ""))
	}
	targets := []closedTarget{
		{"default", "shop-db", "5432", reach.App},
		{"fork-copy--shop", "shop-db", "5432", reach.Closed},
		{"fork-copy--shop", "web", "80", reach.App},
		{"preview-fix--site", "site", "80", reach.Closed},
	}
	check := func() {
		f.answers("https://shop.apps.test", "3")
		f.answers(fork, "3")
		for _, target := range targets {
			f.Await(target.namespace+"/"+target.job+" is closed", Patience, func() error { return f.isClosedToAll(target) })
		}
	}
	check()

	t.Log("after a reboot")
	f.PowerFails()
	for _, a := range f.nodes {
		a.Start()
	}
	f.awaitVoters()
	check()
}

// addPreview deploys the app site from git, with a preview of its branch fix.
func (f *forked) addPreview() {
	program := buildGuest(f.t, "web")
	f.must(WriteImage(program+".tar", webImage, program))
	f.cli("image", "load", program+".tar")
	git := &gitShop{shop: f.shop, repo: f.t.TempDir()}
	dockerfile := fmt.Sprintf("FROM %s\nENV %s=%s\nEXPOSE 80\nCMD [\"web\", \"80\"]\n", webImage, Mark, f.tag)
	git.sh(fmt.Sprintf(`git init -qb main web; cd web; git config user.name t; git config user.email t@example.com
cat >Dockerfile <<'END'
%sEND
git add .; git commit -qm First`, dockerfile))
	f.cli("deploy", git.serveHTTP(), "-name", "site", "-watch", "main", "-previews", "-build-memory", "128")
	git.sh("cd web; git checkout -qb fix; git commit -qm Second --allow-empty")
	f.poll("the preview runs", 20*Patience, func() error {
		_, _, err := f.find(closedTarget{namespace: "preview-fix--site", job: "site"})
		return err
	})
}

// find returns a target's instance, and what ps says of it.
func (f *forked) find(target closedTarget) (*model.Allocation, []model.Reach, error) {
	out, err := f.nodes[0].CLI("ps", "-json", "-verbose", "-namespace", target.namespace)
	if err != nil {
		return nil, nil, err
	}
	var rows []struct {
		ID, Job string
		Reach   []model.Reach
	}
	if err := json.Unmarshal([]byte(out), &rows); err != nil {
		return nil, nil, err
	}
	for _, row := range rows {
		var a model.Allocation
		if row.Job != target.job {
			continue
		}
		if err := json.Unmarshal([]byte(f.cli("alloc", "status", "-json", "-namespace", target.namespace, row.ID)), &a); err != nil {
			return nil, nil, err
		}
		if a.ClientStatus == model.ClientRunning {
			return &a, row.Reach, nil
		}
	}
	return nil, nil, fmt.Errorf("%s does not run in %s", target.job, target.namespace)
}

// isClosedToAll dials a target at its own address and at its node's ports. Only root on its own machine gets an answer.
func (f *forked) isClosedToAll(target closedTarget) error {
	a, said, err := f.find(target)
	if err != nil {
		return err
	}
	if got, _, _ := strings.Cut(reach.Text(said), ";"); got != string(target.scope) { // its hosts follow
		return fmt.Errorf("ps says %q, want %q", got, target.scope)
	}
	own := net.JoinHostPort(a.NetworkStatus.OwnAddresses()[0], target.port)
	addresses := []string{own}
	for _, port := range a.AllocatedResources.Shared.Ports {
		addresses = append(addresses, net.JoinHostPort(port.HostIP, fmt.Sprint(port.Value)))
	}
	home := f.nodes[slices.IndexFunc(f.nodes, func(n *Agent) bool { return n.Name == a.NodeName })]
	away := f.others(home)[0]
	err = f.compareAnswers(byMachine, home, []string{own}, []string{own})
	err = errors.Join(err, f.compareAnswers(byMachine, away, addresses, nil), f.compareAnswers(byOutsider, home, addresses[1:], nil))
	for _, caller := range []string{byNamespace, byOther, byMonitor} {
		for _, node := range []*Agent{home, away} {
			err = errors.Join(err, f.compareAnswers(caller, node, addresses, nil))
		}
	}
	return err
}
