package frontdoor

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const token = "the-token"

type record struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Type    string `json:"type"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

// cloudflare follows the documentation of Cloudflare's API for the free plan: its envelope, pages, atomic batches of up to
// 200 changes, 1,200 requests, and a quota of records. Its pages are shorter, so that tests need several.
type cloudflare struct {
	mu                      sync.Mutex
	records                 []record
	requests, writes, quota int
}

func (c *cloudflare) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	refuse := func(status, code int, message string) {
		w.WriteHeader(status)
		if code == 9003 || code == 9021 {
			fmt.Fprintf(w, `{"errors": [{"code": 1004, "message": "DNS Validation Error", "error_chain": [{"code": %d, "message": %q}]}]}`, code, message)
			return
		}
		fmt.Fprintf(w, `{"success": false, "result": null, "errors": [{"code": %d, "message": %q}]}`, code, message)
	}
	answer := func(result, info any) {
		_ = json.NewEncoder(w).Encode(map[string]any{"success": true, "errors": []any{}, "result": result, "result_info": info})
	}
	given := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	switch route := r.Method + " " + r.URL.Path; {
	case c.requests > 1200:
		w.Header().Set("Retry-After", "300")
		refuse(http.StatusTooManyRequests, 971, "Please wait and consider throttling your request speed")
	case given != token && given != "read-only":
		refuse(http.StatusForbidden, 9109, "Invalid access token")
	case route == "GET /zones":
		zones := map[string][]map[string]string{"example.com": {{"id": "z", "status": "active"}}, "example.net": {{"id": "p", "status": "pending"}}}
		answer(zones[r.FormValue("name")], nil)
	case route == "GET /zones/z/dns_records":
		page, _ := strconv.Atoi(r.FormValue("page"))
		all := len(c.records)
		answer(c.records[min(all, 100*(page-1)):min(all, 100*page)], map[string]int{"page": page, "total_count": all, "total_pages": (all + 99) / 100})
	case route != "POST /zones/z/dns_records/batch" || given != token:
		refuse(http.StatusForbidden, 10000, "Authentication error")
	default:
		if code, message := c.batch(r.Body); code != 0 {
			refuse(http.StatusBadRequest, code, message)
		} else {
			answer(struct{}{}, nil)
		}
	}
}

func (c *cloudflare) batch(body io.Reader) (code int, message string) {
	var b struct{ Deletes, Posts []record }
	if json.NewDecoder(body).Decode(&b) != nil || len(b.Deletes)+len(b.Posts) > 200 {
		return 9207, "Request body is invalid."
	}
	next := seq.Select(c.records, func(r record) bool { return !slices.Contains(b.Deletes, record{ID: r.ID}) })
	if len(next) != len(c.records)-len(b.Deletes) {
		return 81044, "Record does not exist."
	}
	for _, r := range b.Posts {
		switch {
		case r.TTL < 60 && r.TTL != 1:
			return 9021, "Invalid TTL."
		case r.Proxied && strings.HasPrefix(r.Content, "10."):
			return 9003, "Invalid 'proxied' value."
		case slices.ContainsFunc(next, func(o record) bool { return o.Name == r.Name && o.Content == r.Content }):
			return 81058, "An identical record already exists."
		case len(next) >= cmp.Or(c.quota, 1000):
			return 81045, "Record quota exceeded."
		}
		r.ID = rand.Text()
		next = append(next, r)
	}
	c.records = next
	c.writes++
	return 0, ""
}

func TestCloudflareLimits(t *testing.T) {
	w := newWorld(t)
	for i := range 200 {
		w.route("default", fmt.Sprint("h", i))
	}
	w.compare()
	w.points("h199", "192.0.2.1 192.0.2.2")

	w.api.requests = 0
	w.node(2, "192.0.2.2", model.NodeStatusDown)
	w.compare()
	w.points("h0", "192.0.2.1")
	if w.api.requests > 20 {
		t.Errorf("got %d requests for one dead node, want at most 20", w.api.requests)
	}

	w.api.quota = len(w.api.records)
	w.route("default", "extra")
	w.node(1, "192.0.2.9", model.NodeStatusReady)
	says(t, w.compare().problem, "extra.example.com: the answer of Cloudflare is 400 Bad Request, Record quota exceeded")
	for i := range 200 {
		w.points(fmt.Sprint("h", i), "192.0.2.9")
	}

	w.api.requests = 1200
	w.compare()
	w.compare()
	says(t, w.door.Troubles(w.Store.Snapshot())["dns_failing/example.com"], "rate limit")
	if w.api.requests != 1201 {
		t.Errorf("got %d requests beyond the limit, want 1", w.api.requests-1200)
	}
}

func TestNamesBelowAProxiedWildcardAreProxied(t *testing.T) {
	w := newWorld(t)
	w.put(&routing.Settings{Domain: zone})
	w.compare()
	for i, r := range w.api.records {
		w.api.records[i].Proxied = r.Type == "A"
	}
	w.route("default", "api.shop")
	w.door.cfg.Servers = func() []string { return []string{"192.0.2.1:4647"} }
	w.compare()
	w.points("shop", both)
	for _, r := range w.api.records {
		if want := r.Type == "A" && r.Name != apiName(w.keeper.zone); r.Proxied != want {
			t.Errorf("%s %s: proxied is %v, want %v", r.Type, r.Name, r.Proxied, want)
		}
	}
}

func TestCloudflareGivesItsReason(t *testing.T) {
	w := newWorld(t)
	w.route("default", "shop")
	w.compare()
	w.api.records[1].Proxied = true
	w.node(1, "192.0.2.1", model.NodeStatusReady, routing.AttrPublicAddress, "10.0.0.1")
	says(t, w.compare().problem, "DNS Validation Error (1004), Invalid 'proxied' value")
}
