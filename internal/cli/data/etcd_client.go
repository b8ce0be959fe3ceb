// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"evensong/internal/cli"
	"evensong/internal/shared/termsafe"
)

// The command reads an etcd through its JSON gateway, so this module needs no gRPC.

const (
	etcdCallTime    = 2 * time.Minute
	etcdAnswerBytes = 256 << 20
	// Codes of gRPC, which the gateway passes on.
	codeExhausted       = 8
	codeUnauthenticated = 16
)

// EtcdOptions say how to reach an etcd.
type EtcdOptions struct {
	URL            string
	TLS            cli.TLS
	User, Password string
	Timeout        time.Duration // of connecting
}

// errLargeAnswer asks for a smaller page.
var errLargeAnswer = errors.New("the answer is too large")

// etcdAdvice has the next steps after errors, by a part of their texts.
var etcdAdvice = [][2]string{
	{"user name is empty", "name a user with --user, and put the password into EVENSONG_PASSWORD"},
	{"authentication is not enabled", "omit --user"},
	{"authentication failed", "check --user, and the password in EVENSONG_PASSWORD"},
	{"permission denied", "use an account that may read all keys, such as root"},
	{"CommonName of client", "etcd's gateway needs a certificate without a common name, and --user"},
	{"has been compacted", "etcd has compacted the revision of this export; repeat the command"},
	{"Not Found", "start etcd 3.4 or later with --enable-grpc-gateway, and name the URL for clients"},
	{"unknown authority", "set --cacert to the authority that has signed etcd's certificate"},
	{"remote error: tls", "set --cert and --key to a certificate that etcd accepts"},
	{"HTTP response to HTTPS", "use http:// in the URL"},
	{"HTTP request to an HTTPS", "use https:// in the URL"},
	{"EOF", "use https:// in the URL if etcd uses TLS, and otherwise http://"},
	{"connection reset", "use https:// in the URL if etcd uses TLS, and otherwise http://; check --cert and --key"},
	{"connection refused", "name a URL from etcd's --advertise-client-urls"},
}

// etcdClient calls an etcd.
type etcdClient struct {
	EtcdOptions
	url   string
	http  http.Client
	token string
}

// etcdError is a refusal of the gateway.
type etcdError struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
}

func (e *etcdError) Error() string { return termsafe.Escape(fmt.Sprintf("%.300s", e.Message)) }

// Is makes a page that etcd cannot send count as too large.
func (e *etcdError) Is(target error) bool { return target == errLargeAnswer && e.Code == codeExhausted }

// dialEtcd checks the options, and logs in.
func dialEtcd(ctx context.Context, o EtcdOptions) (*etcdClient, error) {
	secure := o.TLS.Use || o.TLS.CA+o.TLS.Cert+o.TLS.Key != ""
	switch {
	case strings.Contains(o.URL, "://"):
	case secure:
		o.URL = "https://" + o.URL
	default:
		o.URL = "http://" + o.URL
	}
	u, err := url.Parse(o.URL)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Contains(o.URL, ","):
		return nil, fail(cli.ExitUsage, "--etcd takes one URL, such as https://10.0.0.1:2379")
	case u.User != nil || strings.Contains(o.User, ":") || o.User != "" && o.Password == "":
		return nil, fail(cli.ExitUsage, "name only the user with --user, and put the password into EVENSONG_PASSWORD")
	case u.Scheme == "http" && secure:
		return nil, fail(cli.ExitUsage, "--cacert, --cert and --key need a URL with https://")
	}
	var config *tls.Config
	if config, err = o.TLS.Config(); err != nil {
		return nil, err
	}
	c := &etcdClient{EtcdOptions: o, url: strings.TrimSuffix(o.URL, "/"), http: http.Client{
		Transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: o.Timeout}).DialContext, TLSClientConfig: config,
			TLSHandshakeTimeout: o.Timeout,
		},
		Timeout: etcdCallTime,
		// A redirect would take the password to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	return c, c.explain(c.login(ctx))
}

func (c *etcdClient) login(ctx context.Context) error {
	if c.User == "" {
		return nil
	}
	var a struct {
		Token string `json:"token"`
	}
	c.token = ""
	_, err := c.post(ctx, "auth/authenticate", map[string]string{"name": c.User, "password": c.Password}, &a)
	c.token = a.Token
	return err
}

// call makes a call, and returns the size of its answer. It renews a token that has expired.
func (c *etcdClient) call(ctx context.Context, path string, request, answer any) (size int, err error) {
	size, err = c.post(ctx, path, request, answer)
	if e, ok := errors.AsType[*etcdError](err); ok && e.Code == codeUnauthenticated && c.User != "" {
		if err = c.login(ctx); err == nil {
			size, err = c.post(ctx, path, request, answer)
		}
	}
	return size, c.explain(err)
}

func (c *etcdClient) post(ctx context.Context, path string, request, answer any) (size int, err error) {
	body, _ := json.Marshal(request) // it has only numbers, strings and bytes
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"/v3/"+path, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	if c.token != "" {
		r.Header.Set("Authorization", c.token)
	}
	response, err := c.http.Do(r)
	if err != nil {
		return 0, cmp.Or(errors.Unwrap(err), err) // without the URL
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, etcdAnswerBytes+1))
	switch {
	case err != nil:
		return 0, err
	case len(body) > etcdAnswerBytes:
		return 0, errLargeAnswer
	case response.StatusCode != http.StatusOK:
		e := &etcdError{}
		if json.Unmarshal(body, e) != nil || e.Message == "" {
			e.Message = strings.TrimSpace(response.Status + ": " + string(body))
		}
		return 0, e
	case json.Unmarshal(body, answer) != nil:
		return 0, errors.New("the answer is not the JSON of an etcd")
	}
	return len(body), nil
}

// explain gives an error its exit code, and advice.
func (c *etcdClient) explain(err error) error {
	if err == nil {
		return nil
	}
	e := &cli.ExitError{Code: cli.ExitFailure, Err: fmt.Errorf("read %s: %w", c.url, err)}
	for _, advice := range etcdAdvice {
		if strings.Contains(err.Error(), advice[0]) {
			e.Hint = cmp.Or(e.Hint, advice[1])
		}
	}
	return e
}
