// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testport"
)

const configMaps = "/api/v1/namespaces/default/configmaps"

// An object is a ConfigMap, a list of them, or an error.
type object struct {
	Metadata struct {
		Name     string `json:"name,omitempty"`
		Version  string `json:"resourceVersion,omitempty"`
		Continue string `json:"continue,omitempty"`
	} `json:"metadata"`
	Data    map[string]string `json:"data,omitempty"`
	Items   []object          `json:"items,omitempty"`
	Message string            `json:"message,omitempty"`
}

// A stored is what a client knows of a ConfigMap.
type stored struct{ version, value string }

func (o *object) stored() stored { return stored{o.Metadata.Version, o.Data["v"]} }

// apiServer is a running kube-apiserver.
type apiServer struct {
	*outside.Process
	t          *testing.T
	url, token string
	client     http.Client
}

// startAPIServer returns once kube-apiserver is ready. The flags name its store.
func startAPIServer(t *testing.T, ca *testcert.Authority, flags ...string) *apiServer {
	dir, address := t.TempDir(), testport.Addr(t)
	s := &apiServer{t: t, url: "https://" + address.String(), token: rand.Text()}
	s.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool}, ForceAttemptHTTP2: true}
	cert, key := ca.Sign(nil).Files(t, dir, "server")
	tokens := filepath.Join(dir, "tokens")
	outside.Check(t, os.WriteFile(tokens, []byte(s.token+",admin,1,system:masters\n"), 0o600))
	s.Process = outside.Start(t, exec.Command("kube-apiserver", append(flags,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--secure-port="+strconv.Itoa(int(address.Port())), "--tls-cert-file="+cert, "--tls-private-key-file="+key,
		"--token-auth-file="+tokens, "--service-cluster-ip-range=10.0.0.0/24", "--service-account-issuer="+s.url,
		"--service-account-key-file="+cert, "--service-account-signing-key-file="+key)...))
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		ready, text, err := s.call(http.MethodGet, "/readyz", nil)
		found, _, _ := s.call(http.MethodGet, "/api/v1/namespaces/default", nil)
		if ready == http.StatusOK && found == ready {
			return s
		}
		if !s.Running() || time.Now().After(deadline) {
			t.Fatalf("kube-apiserver is not ready: %s %v", text, err)
		}
	}
}

func (s *apiServer) request(ctx context.Context, method, path string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, s.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+s.token)
	r.Header.Set("Content-Type", "application/json")
	return s.client.Do(r)
}

func (s *apiServer) call(method, path string, body []byte) (status int, answer []byte, err error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	r, err := s.request(ctx, method, path, body)
	if err != nil {
		return 0, nil, err
	}
	defer r.Body.Close()
	answer, err = io.ReadAll(r.Body)
	return r.StatusCode, answer, err
}

// create creates a ConfigMap. It repeats a request that a killed daemon has left without an answer, and counts that.
func (s *apiServer) create(name, value string) (_ stored, repeats int, _ error) {
	var in, out object
	in.Metadata.Name, in.Data = name, map[string]string{"v": value}
	body, _ := json.Marshal(in) // it has only strings
	for ; ; repeats++ {
		status, answer, err := s.call(http.MethodPost, configMaps, body)
		if status == http.StatusConflict && repeats > 0 {
			status, answer, err = s.call(http.MethodGet, configMaps+"/"+name, nil)
		}
		if err == nil && status/100 == 2 {
			err = json.Unmarshal(answer, &out)
			return stored{out.Metadata.Version, value}, repeats, err
		}
		if status/100 == 4 && status != http.StatusTooManyRequests || repeats == 20 {
			return stored{}, repeats, fmt.Errorf("creating %s: status %d, %.300s, %w", name, status, answer, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// list returns the test's ConfigMaps and their resource version. It reads pages, as kubectl does.
func (s *apiServer) list() (all map[string]stored, version string) {
	s.t.Helper()
	all = map[string]stored{}
	for next := ""; ; {
		status, answer, err := s.call(http.MethodGet, configMaps+"?limit=500&continue="+next, nil)
		if err != nil || status != http.StatusOK {
			s.t.Fatalf("listing: status %d, %.300s, %v", status, answer, err)
		}
		var page object
		outside.Check(s.t, json.Unmarshal(answer, &page))
		for _, o := range page.Items {
			all[o.Metadata.Name] = o.stored()
		}
		if next = page.Metadata.Continue; next == "" {
			return all, page.Metadata.Version
		}
	}
}

// watch returns the ConfigMaps that are created after a version, up to the one with a name. It resumes a watch that
// ends, but never lists again: then a gap would go unseen.
func (s *apiServer) watch(ctx context.Context, version, last string) (map[string]stored, error) {
	seen := map[string]stored{}
	for seen[last].version == "" {
		r, err := s.request(ctx, http.MethodGet, configMaps+"?watch=1&resourceVersion="+version, nil)
		if err != nil {
			return nil, err
		}
		for events := json.NewDecoder(r.Body); seen[last].version == ""; {
			var e struct {
				Type   string
				Object object
			}
			if events.Decode(&e) != nil {
				break
			}
			m := e.Object.Metadata
			if e.Type != "ADDED" || seen[m.Name].version != "" || !isBefore(version, m.Version) {
				r.Body.Close()
				return nil, fmt.Errorf("after %s, the watch has %q %+v %s", version, e.Type, m, e.Object.Message)
			}
			version, seen[m.Name] = m.Version, e.Object.stored()
		}
		r.Body.Close()
	}
	return seen, nil
}

// isBefore compares two decimal numbers.
func isBefore(a, b string) bool { return len(a) < len(b) || len(a) == len(b) && a < b }
