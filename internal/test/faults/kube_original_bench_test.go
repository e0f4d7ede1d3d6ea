package faults

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	racingClients    = 8
	racingConfigMaps = 2000
)

// racer has the times of one server: of all writes to a namespace, and of its first list.
type racer struct {
	kubeServer
	writes, firstLists []time.Duration
}

// BenchmarkKubernetesOriginal has Steppe and kube-apiserver take turns on one machine. Both sync to disk, and demand TLS and a token.
func BenchmarkKubernetesOriginal(b *testing.B) {
	s := NewSite(b, Namespaces)
	a := s.Agent("n1", "")
	must(0, os.WriteFile(filepath.Join(s.dir, "with.hcl"), nil, 0o600))
	token := regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(must(secured{Site: s}.setUp(a, "init", "-no-start")))[1]
	a.Start()
	b.Cleanup(a.PowerOff)
	a.UseToken(token)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(a.DataDir, "cluster-ca.pem"))))
	client := &http.Client{Transport: &http.Transport{DialContext: s.dial, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	steppe, original := &racer{kubeServer: kubeServer{a.URL(), token, client}}, &racer{kubeServer: startOriginal(s, a)}
	for i := 0; b.Loop(); i++ {
		for _, r := range []*racer{steppe, original} {
			r.client.Transport.(*http.Transport).MaxIdleConnsPerHost = racingClients
			namespace := fmt.Sprint("n", i)
			s.Await("the namespace exists", Patience, func() error {
				answer := r.send(http.MethodPost, "/api/v1/namespaces", map[string]any{"metadata": map[string]any{"name": namespace}})
				return errorIf(!answer.accepted(), fmt.Sprint(answer))
			})
			r.race(b, "/api/v1/namespaces/"+namespace+"/configmaps")
		}
	}
	for name, r := range map[string]*racer{"steppe": steppe, "original": original} {
		b.ReportMetric(racingConfigMaps*1000/medianMillis(r.writes), "writes/"+name)
		b.ReportMetric(medianMillis(r.firstLists), "ms/first-"+name)
	}
}

func (r *racer) race(b *testing.B, collection string) {
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c%d","labels":{"app":"shop"}},"data":{"level":"info","text":%q}}`
	var writers sync.WaitGroup
	began := time.Now()
	for first := range racingClients {
		writers.Go(func() {
			for i := first; i < racingConfigMaps; i += racingClients {
				r.call(b, http.MethodPost, collection, fmt.Sprintf(configMap, i, strings.Repeat("x", 200)), io.Discard)
			}
		})
	}
	writers.Wait()
	r.writes = append(r.writes, time.Since(began))
	var list bytes.Buffer
	began = time.Now()
	r.call(b, http.MethodGet, collection, "", &list)
	r.firstLists = append(r.firstLists, time.Since(began))
	if n := bytes.Count(list.Bytes(), []byte(`"level":"info"`)); n != racingConfigMaps {
		b.Fatalf("%s lists %d ConfigMaps, want %d", r.url, n, racingConfigMaps)
	}
}

// call decodes nothing and asks for no compression, so that the client takes little of the machine.
func (r *racer) call(b *testing.B, method, path, body string, answer io.Writer) {
	request := must(http.NewRequest(method, r.url+path, strings.NewReader(body)))
	request.Header = http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + r.token}, "Accept-Encoding": {"identity"}}
	resp := must(r.client.Do(request))
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		b.Errorf("%s %s: %s", method, r.url+path, must(io.ReadAll(resp.Body)))
	}
	must(io.Copy(answer, resp.Body))
}
