// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/admin/longname"
	"evensong/internal/admin/ping"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/server/budget"
)

// The bounds of a server. Beyond them it closes connections or answers with an error; no request waits for long.
const (
	maxConns        = 64        // over TCP, and as many at the Unix socket; see limiter for further ones
	maxRequestBytes = 128 << 10 // body of a request: a partition of MaxComponents daemons fits
	maxHeaderBytes  = 96 << 10  // the longest key of etcd's clients fits into a query, in base64
	headerTime      = 5 * time.Second
	requestTime     = 10 * time.Second // to read a request, and for the daemon to answer
	answerTime      = 20 * time.Second // to write the answer; profiles have a separate limit
	idleTime        = 2 * time.Minute
	drainedTime     = time.Second            // maximum wait of a request for the end of a drain
	closeTime       = 500 * time.Millisecond // for answers under way when the daemon ends
)

// Daemon is the server's access to its daemon. Methods may be called concurrently. Their cost does not depend on the
// load of the daemon, but grows with the requested page. An *Error goes to the client unchanged.
type Daemon interface {
	Status(ctx context.Context) (api.Status, error)
	Members(ctx context.Context) (api.Members, error)
	// Groups returns at most limit groups whose names come after a name.
	Groups(ctx context.Context, after string, limit int) (api.GroupPage, error)
	Group(ctx context.Context, name string) (api.Group, error)
	// Sessions returns at most limit clients with numbers above after.
	Sessions(ctx context.Context, after uint64, limit int) (api.SessionPage, error)
	CloseSession(ctx context.Context, id uint64) error
	Set(ctx context.Context, s api.Settings) (api.Settings, error)
	Partition(ctx context.Context, p api.Partition) error
	Heal(ctx context.Context) (ended bool, err error) // ended: there was a partition
	Reload(ctx context.Context) (api.Reloaded, error)
	// Drain begins a drain and returns; Status shows the progress. wait is how long to wait for clients.
	Drain(ctx context.Context, wait time.Duration) error
	// Drained waits until a drain is over, or until ctx ends, which is not an error.
	Drained(ctx context.Context) (api.DrainEnd, error)
	Terminate(ctx context.Context) error
	// ChangeVoters and RecoverData concern the replicated data of the whole cluster. They wait a few seconds for the
	// end of the change, and report its progress.
	ChangeVoters(ctx context.Context, v api.VoterChange) (api.Done, error)
	RecoverData(ctx context.Context, r api.Recovery) (api.Done, error)
	// Bootstrap creates the first data of the cluster.
	Bootstrap(ctx context.Context, b api.Bootstrap) (api.Done, error)
	// UpgradeData lets the replicated data of the cluster follow the newest rules.
	UpgradeData(ctx context.Context) (api.Done, error)
	// AcknowledgeData ends the notices of this daemon about lost updates.
	AcknowledgeData(ctx context.Context) (api.Done, error)
	// Data reads or changes replicated data. The caller has checked the right to do so, but not the request.
	Data(ctx context.Context, r datajson.Request) (datajson.Answer, error)
}

// Config configures a server.
type Config struct {
	Tokens    *Tokens         // for clients over TCP; nil: none may connect
	TLS       *tls.Config     // for TCP; nil: plain
	Dangerous bool            // the dangerous commands are permitted
	Others    Others          // nil: there are no other daemons
	Sealed    bool            // messages between daemons are authenticated
	Hosts     []string        // names of this host, for browsers
	Logger    *slog.Logger    // gets the audit; nil means none
	Events    *history.Log    // the daemon's history, which gets the commands; nil means none
	Names     *longname.Table // long names of daemons; nil means none
	// FindDaemon returns the short name of the daemon that an operator means. Nil: names must be exact.
	FindDaemon func(ctx context.Context, name string) (string, error)
	Budget     *budget.Budget // memory for requests for data; nil means a budget of its own
	// Reader chooses the wording of the answers to commands.
	Reader advice.Reader
	// Measure measures the paths to the other daemons. Nil: this daemon cannot.
	Measure func(ctx context.Context) ([]ping.Path, error)
}

// Server answers requests of operators and programs. Its methods may be called concurrently.
type Server struct {
	cfg       Config
	daemon    Daemon
	log       *slog.Logger
	dangerous atomic.Bool
	tokens    atomic.Pointer[Tokens]
	budget    *budget.Budget
	mounts    *mounts
	http      *http.Server
	local     *limiter // connections at the Unix socket, counted separately from TCP
	remote    *limiter
	wg        sync.WaitGroup

	noise struct { // refusals without a token that were not logged
		sync.Mutex
		at     time.Time
		missed int
	}
}

// NewServer returns a server without listeners.
func NewServer(cfg Config, d Daemon) *Server {
	s := &Server{cfg: cfg, daemon: d, log: cfg.Logger, local: &limiter{most: maxConns}, remote: &limiter{most: maxConns}}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.budget = cmp.Or(cfg.Budget, budget.New(0))
	s.dangerous.Store(cfg.Dangerous)
	s.tokens.Store(cfg.Tokens)
	s.mounts = newMounts(s.log)
	s.http = &http.Server{
		Handler:           s.withLongNames(s.handler()),
		ReadHeaderTimeout: headerTime,
		ReadTimeout:       requestTime,
		WriteTimeout:      answerTime,
		IdleTimeout:       idleTime,
		MaxHeaderBytes:    maxHeaderBytes,
		ConnContext:       withPeer,
		// Clients' errors in HTTP do not matter to operators.
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	return s
}

// SetTokens replaces the tokens for later requests, and reports whether they differ.
func (s *Server) SetTokens(t *Tokens) (changed bool) { return !reflect.DeepEqual(s.tokens.Swap(t), t) }

// SetDangerous permits or forbids the dangerous commands from then on, for example after a reload.
func (s *Server) SetDangerous(on bool) { s.dangerous.Store(on) }

// Serve answers on l until Close. On other listeners than Unix sockets, every client needs a token. Without
// Config.Tokens, Serve refuses such a listener, because it could not identify clients.
func (s *Server) Serve(l net.Listener) error {
	_, unix := l.Addr().(*net.UnixAddr)
	if !unix && s.cfg.Tokens == nil {
		return errors.New("the admin API over TCP needs a token file; set --admin-token-file")
	}
	by := s.remote
	if unix {
		by = s.local
	}
	l = &limited{l, by}
	if s.cfg.TLS != nil && !unix {
		l = tls.NewListener(l, s.cfg.TLS)
	}
	s.wg.Go(func() {
		if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.log.Error("admin API stopped", "reason", err.Error(), "address", l.Addr().String())
		}
	})
	return nil
}

// Close ends the server. Answers under way have a moment to finish.
func (s *Server) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	if s.http.Shutdown(ctx) != nil {
		s.http.Close()
	}
	s.wg.Wait()
}
