package faults

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// crowd is how many requests for one object are open at once.
const crowd = 100

// storeLargest stores the largest object of each kind that the limits allow, and returns the requests that read them.
func (u tenant) storeLargest() (reads []string) {
	u.do(200, "PUT /v1/jobs?namespace=NS", largestJob("x"))
	u.do(200, "PUT /v1/var/large?namespace=NS", fmt.Sprintf(`{"Items":{"a":%q}}`, strings.Repeat("x", 1_040_000)))
	u.storeMegabytes(4)
	layer := strings.Repeat("x", 32<<20)
	digestOf := func(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }
	for _, blob := range []string{"{}", layer} {
		u.do(201, "POST /v2/NS/shop/blobs/uploads/?digest="+digestOf(blob), blob)
	}
	u.do(201, "PUT /v2/NS/shop/manifests/1", fmt.Sprintf(`{"schemaVersion":2,"layers":[],"annotations":{"notes":%q},
		"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q,"size":2}}`, strings.Repeat("x", 4_190_000), digestOf("{}")))
	return []string{
		"GET /v1/job/large?namespace=NS", "GET /v1/job/large?namespace=NS&index=1", "GET /v1/var/large?namespace=NS",
		"GET " + configMapsPath + "/large0", "GET " + configMapsPath, "GET " + configMapsPath + "?watch=true&timeoutSeconds=1",
		"GET /v2/NS/shop/manifests/1", "GET /v2/NS/shop/blobs/" + digestOf(layer),
	}
}

// largestJob has almost 8 MiB, and never runs.
func largestJob(letter string) string {
	return fmt.Sprintf(`{"Job":{"ID":"large","Type":"batch","Meta":{%s},"TaskGroups":[{"Name":"g","Count":0,
		"Tasks":[{"Name":"t","Driver":"docker","Config":{"image":"i"}}]}]}}`, numbered(800, `"k#":"`+strings.Repeat(letter, 10_000)+`"`))
}

// swamp has team A open a crowd of requests. Nobody reads until team B has had a large answer of each API, and then each client
// reads at least a megabyte.
func (s *neighbours) swamp(request string, meanwhile func()) {
	var sent, clients sync.WaitGroup
	read, first := make(chan struct{}), make(chan struct{}, crowd)
	sent.Add(crowd)
	for range crowd {
		clients.Go(func() {
			sent.Done()
			resp, err := s.a.open(request, "")
			first <- struct{}{}
			if err != nil {
				s.t.Errorf("%s: %v", request, err)
				return
			}
			defer resp.Body.Close()
			<-read
			if n, err := io.CopyN(io.Discard, resp.Body, 1_000_000); resp.StatusCode != http.StatusOK || err != nil {
				s.t.Errorf("%s: got status %d, %d bytes and %v, want a megabyte", request, resp.StatusCode, n, err)
			}
		})
	}
	sent.Wait()
	<-first
	if meanwhile != nil {
		for range crowd - 1 {
			<-first
		}
		meanwhile()
	}
	for range 10 {
		s.b.do(200, "GET /v1/var/large?namespace=NS", "")
		s.b.do(200, "GET "+configMapsPath+"/large0", "")
		s.b.do(200, "GET /v2/NS/shop/manifests/1", "")
	}
	close(read)
	clients.Wait()
}

// TestLargestAnswers has team A ask a hundred times at once for the largest object of each kind of route, on a machine of 1 GB.
func TestLargestAnswers(t *testing.T) {
	tier.Accept(t, tier.Root)
	needCgroupV1(t)
	s, group := neighboursInAGigabyte(t)
	s.b.storeLargest()
	logPeak := func(after string) {
		t.Logf("%s: the peak is %s bytes", after, bytes.TrimSpace(must(os.ReadFile(group+"/memory.max_usage_in_bytes"))))
	}
	for _, request := range s.a.storeLargest() {
		s.swamp(request, nil)
		logPeak(request)
	}
	s.swamp("GET /v1/event/stream?namespace=NS&topic=Job", func() { s.root.do(200, "PUT /v1/jobs?namespace=a", largestJob("y")) })
	logPeak("events")
	if kills := must(os.ReadFile(group + "/memory.oom_control")); !bytes.Contains(kills, []byte("oom_kill 0\n")) {
		t.Errorf("got %q, want no process killed", kills)
	}
	if err := s.b.runsUndisturbed(); err != nil {
		t.Error(err)
	}
}
