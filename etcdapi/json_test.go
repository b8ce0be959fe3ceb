// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

// wantAnswer checks the status of an answer, and that its body has a text. The encoder of protobuf varies its spaces.
func wantAnswer(t *testing.T, answer *http.Response, code int, text string) {
	t.Helper()
	body := string(must(io.ReadAll(answer.Body)))
	if answer.StatusCode != code || !strings.Contains(strings.ReplaceAll(body, `, "`, `,"`), text) {
		t.Errorf("%s: got %d %.300s, want %d with %s", answer.Request.URL.Path, answer.StatusCode, body, code, text)
	}
}

func TestJSON(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	const noKey, large = "etcdserver: key is not provided", "request is too large"
	value := func(n int) string { return `{"key":"Yg==","value":"` + strings.Repeat("AAAA", n/3) + `"}` }
	for _, c := range []struct {
		method, path, body string
		code               int
		text               string
	}{
		{"POST", "/v3/kv/put", `{"key":"YQ==","value":"MQ==","future":1}`, 200, `"revision":"2"`},
		{"POST", "/v3beta/kv/range", `{"key":"YQ=="}`, 200, `"create_revision":"2"`},
		{"POST", "/v3/kv/txn", `{"compare":[{"key":"YQ==","target":"MOD","mod_revision":2}]}`, 200, `"succeeded":true`},
		{"POST", "/v3/kv/put", `{}`, 400, `{"code":3,"error":"` + noKey + `","message":"` + noKey + `"}`},
		{"POST", "/v3/kv/put", `{"key":`, 400, `"code":3`},
		{"POST", "/v3/kv/put", value(1 << 20), 200, `"revision":"3"`},
		{"POST", "/v3/kv/range", `{"key":"Yg=="}`, 200, strings.Repeat("AAAA", 1<<20/3)},
		{"POST", "/v3/kv/put", value(2 << 20), 400, large},
		{"POST", "/v3/lease/grant", `{"ID":255,"TTL":600}`, 200, `"TTL":"600"`},
		{"POST", "/v3/lease/keepalive", `{"ID":255}`, 200, `"ID":"255","TTL":"600"}}` + "\n"},
		{"POST", "/v3/lock/lock", `{"name":"bA==","lease":255}`, 200, `"key":"bC9mZg=="`},
		{"POST", "/v3/election/leader", `{"name":"bA=="}`, 200, `"lease":"255"`},
		{"POST", "/v3/cluster/member/list", ``, 200, `"clientURLs":["` + r.EtcdURL()},
		{"POST", "/v3/maintenance/snapshot", ``, 200, `"blob"`},
		{"POST", "/v3/watch", `{"create_request":{"key":"no base64"}}`, 400, `"grpc_code":3`},
		{"POST", "/v3/other", ``, 404, `"code":5`},
		{"GET", "/v2/keys/a", ``, 404, "not v2"},
		{"POST", "/v3alpha/kv/range", `{"key":"YQ=="}`, 404, "use /v3/ in place of /v3alpha/"},
		{"GET", "/helth", ``, 404, `"this port has no such path: use gRPC`},
		{"GET", "/version", ``, 200, `"etcdserver":"3.7.0"`},
		{"GET", "/health", ``, 200, `"health":"true"`},
		{"GET", "/livez", ``, 200, "ok"},
		{"GET", "/readyz", ``, 200, "ok"},
		{"GET", "/readyz/linearizable_read", ``, 200, "ok"},
		{"GET", "/readyz/data_corruption", ``, 200, "ok"},
		{"GET", "/livez/serializable_read?verbose", ``, 200, "[+]serializable_read ok\nok"},
		{"GET", "/readyz?verbose&exclude=serializable_read&exclude=unknown", ``, 200,
			"corruption ok\n[+]linearizable_read"},
		{"GET", "/livez/linearizable_read", ``, 404, ""},
		{"OPTIONS", "/health", ``, 200, `"health":"true"`},
		{"HEAD", "/readyz", ``, 200, ""},
	} {
		const ofCurl = "application/x-www-form-urlencoded"
		answer := r.request(c.method, c.path, strings.NewReader(c.body), "Content-Type", ofCurl)
		wantAnswer(t, answer, c.code, c.text)
	}
	wantAnswer(t, r.request("GET", "/v3/watch", nil, "Upgrade", "websocket"), 501, "no WebSocket")
	wantAnswer(t, r.request("POST", "/v3/kv/put", strings.NewReader(value(3)), "Sec-Fetch-Site", "cross-site"), 403, "")
	unsized := io.MultiReader(strings.NewReader(strings.Repeat(" ", bodyBytes+1)))
	wantAnswer(t, r.request("POST", "/v3/kv/put", unsized), 400, large)
}

func TestJSONStreams(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	const create = `{"create_request":{"key":"YQ=="}}`
	next := func(lines *bufio.Reader, want string) {
		t.Helper()
		if line := must(lines.ReadString('\n')); !strings.Contains(line, want) {
			t.Errorf("got %s, want %s", line, want)
		}
	}
	whole := bufio.NewReader(r.request("POST", "/v3/watch", strings.NewReader(create)).Body)
	more, requests := io.Pipe()
	defer requests.Close()
	duplex := bufio.NewReader(r.request("POST", "/v3/watch", io.MultiReader(strings.NewReader(create), more)).Body)
	r.put("a", "1")
	for _, lines := range []*bufio.Reader{whole, duplex} {
		next(lines, `"created":true`)
		next(lines, `"value":"MQ=="`)
	}
	must(io.WriteString(requests, `{"cancel_request":{}}`))
	next(duplex, `"canceled":true`)
}

// Python's etcd3gw takes each chunk of a stream for a message.
func TestLongEventIsOneChunk(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	conn := must(net.Dial("tcp", r.address()))
	defer conn.Close()
	revision := r.put("k", strings.Repeat("x", 4*blockBytes))
	body := fmt.Sprintf(`{"create_request":{"key":"aw==","start_revision":%d}}`, revision)
	must(fmt.Fprintf(conn, "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
	for lines := bufio.NewReader(conn); ; {
		line := must(lines.ReadString('\n'))
		if strings.Contains(line, `"events"`) {
			if !json.Valid([]byte(line)) {
				t.Errorf("the chunk has only %d bytes of the message", len(line))
			}
			return
		}
	}
}

// The answer waits in the buffers of the kernel, so this test needs real sockets.
func TestStalledListInJSONGivesWay(t *testing.T) {
	testlong.Test(t, "large data")
	t.Parallel()
	r := newRig(t, withSmallMemory)
	r.fill("k", 6, 1<<20)
	r.fill("l", 14, 1<<20)
	conn := must(net.Dial("tcp", r.address()))
	defer conn.Close()
	must(0, conn.(*net.TCPConn).SetReadBuffer(4096))
	const body = `{"key":"aw==","range_end":"bA=="}`
	must(fmt.Fprintf(conn, "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
	must(conn.Read(make([]byte, 1)))
	must(r.Range(r.ctx, everything()))
	if r.logged(closesClient) != 1 {
		t.Errorf("the log has %s", &r.log)
	}
}
