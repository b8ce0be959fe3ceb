// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const bodyTime = time.Minute

// newHTTP returns the server for HTTP/1.
func (s *server) newHTTP() *http.Server {
	ctx, conn := context.Background(), inMemory{s}
	gateway := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, &marshaler{runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}),
		runtime.WithDisablePathLengthFallback(),                        // or curl's content type would make a form of the body
		runtime.WithIncomingHeaderMatcher(runtime.LegacyHeaderMatcher), // etcd's clients send Grpc-Metadata-hasleader
	)
	// These functions never fail.
	_ = gw.RegisterKVHandlerClient(ctx, gateway, pb.NewKVClient(conn))
	_ = gw.RegisterWatchHandlerClient(ctx, gateway, pb.NewWatchClient(conn))
	_ = gw.RegisterLeaseHandlerClient(ctx, gateway, pb.NewLeaseClient(conn))
	_ = gw.RegisterClusterHandlerClient(ctx, gateway, pb.NewClusterClient(conn))
	_ = gw.RegisterMaintenanceHandlerClient(ctx, gateway, pb.NewMaintenanceClient(conn))
	_ = gw.RegisterAuthHandlerClient(ctx, gateway, pb.NewAuthClient(conn))
	_ = lockgw.RegisterLockHandlerClient(ctx, gateway, lockpb.NewLockClient(conn))
	_ = electiongw.RegisterElectionHandlerClient(ctx, gateway, electionpb.NewElectionClient(conn))

	mux := http.NewServeMux()
	for _, prefix := range []string{"/v3/", "/v3beta/"} {
		mux.HandleFunc(prefix, func(w http.ResponseWriter, r *http.Request) {
			r.URL.Path, r.URL.RawPath = "/v3/"+strings.TrimPrefix(r.URL.Path, prefix), ""
			s.serveJSON(gateway, w, r)
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, status.Error(codes.NotFound, unknownPathText(r.URL.Path)))
	})
	all := http.NewServeMux()
	all.Handle("/", s.admitHTTP(mux))
	s.handleProbes(all)
	return &http.Server{
		// A web page must not make the browser of an operator change keys.
		Handler:           http.NewCrossOriginProtection().Handler(all),
		ReadHeaderTimeout: handshakeTime, ReadTimeout: bodyTime, IdleTimeout: 10 * time.Minute,
		MaxHeaderBytes: headerBytes,
		ErrorLog:       slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr(), AuthInfo: c.(*client)})
		},
	}
}

// unknownPathText says what to use in place of a path that the port does not serve.
func unknownPathText(path string) string {
	const paths = "use gRPC, POST /v3/..., or GET /version, /health, /livez, /readyz and /metrics"
	switch first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/"); first {
	case "v2":
		return "this port serves etcd's API v3, but not v2: " + paths
	case "v3alpha":
		return "use /v3/ in place of /v3alpha/: set the API prefix of your client, or upgrade it"
	}
	return "this port has no such path: " + paths
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v)
}

func writeError(w http.ResponseWriter, err error) {
	st := status.Convert(err)
	writeJSON(w, runtime.HTTPStatusFromCode(st.Code()), errorFields(st.Proto()))
}

// errorFields has the text twice: etcd 3.7 has only "message", but older clients match "error".
func errorFields(st *spb.Status) map[string]any {
	return map[string]any{"error": st.Message, "code": st.Code, "message": st.Message}
}

// marshaler adds the fields of errors that older clients need. It ends each message with its line, because some
// clients take each chunk of a stream for a message.
type marshaler struct{ runtime.JSONPb }

func (*marshaler) Delimiter() []byte { return nil }

func (m *marshaler) Marshal(v any) (b []byte, err error) {
	switch v := v.(type) {
	case *spb.Status:
		b, err = json.Marshal(errorFields(v))
	case map[string]proto.Message: // the error that ends a stream
		st, _ := v["error"].(*spb.Status)
		code := runtime.HTTPStatusFromCode(codes.Code(st.GetCode()))
		b, err = json.Marshal(map[string]any{"error": map[string]any{
			"code": st.GetCode(), "message": st.GetMessage(),
			"grpc_code": st.GetCode(), "http_code": code, "http_status": http.StatusText(code),
		}})
	case proto.Message:
		b, err = m.MarshalAppend(jsonBuffer(v), v)
	default:
		b, err = m.JSONPb.Marshal(v)
	}
	return append(b, '\n'), err
}
