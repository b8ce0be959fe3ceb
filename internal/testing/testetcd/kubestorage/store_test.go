// SPDX-License-Identifier: Apache-2.0

package kubestorage

import (
	"bytes"
	"context"
	"errors"
	"math/bits"
	"strconv"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/apitesting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	"k8s.io/apiserver/pkg/storage/feature"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	gatetesting "k8s.io/component-base/featuregate/testing"
	"k8s.io/utils/clock"

	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testwait"
)

const valuePrefix = "test!"

var (
	pods       = schema.GroupResource{Resource: "pods"}
	errPlanted = errors.New("synthetic error")
)

// store is Kubernetes' storage layer on new daemons, with the hooks that the suite needs.
type store struct {
	storage.Interface
	t           *testing.T
	client      *kubernetes.Client
	calls       *suite.KVRecorder
	lists       *suite.KubernetesRecorder
	watches     *suite.WatchRecorder
	parseKey    storage.ReverseKeyFunc
	codec       *codec
	prefixer    *suite.PrefixTransformer
	transformer *transformer
	compactions int64
	estimates   bool
}

func newStore(t *testing.T, url string, g gates) *store {
	for name, on := range g {
		gatetesting.SetFeatureGateDuringTest(t, utilfeature.DefaultFeatureGate, name, on)
	}
	feature.DefaultFeatureSupportChecker = feature.NewDefaultFeatureSupportChecker() // it remembers earlier servers

	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop()})
	outside.Check(t, err)
	t.Cleanup(func() { client.Close() })
	s := &store{t: t, client: client, transformer: &transformer{}, parseKey: suite.PodReverseKeyFunc("/pods", true)}
	s.watches = suite.NewWatchRecorder(client.Watcher)
	s.lists = suite.NewKubernetesRecorder(client.Kubernetes)
	s.calls = suite.NewKVRecorder(client.KV, s.lists)
	client.KV, client.Kubernetes, client.Watcher = s.calls, s.lists, s.watches

	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	outside.Check(t, errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)))
	s.codec = &codec{Codec: apitesting.TestCodec(serializer.NewCodecFactory(scheme), examplev1.SchemeGroupVersion)}
	s.prefixer = suite.NewPrefixTransformer([]byte(valuePrefix), false)
	s.transformer.use(s.prefixer)

	compactor := etcd3.NewCompactor(client.Client, 0, clock.RealClock{}, nil)
	t.Cleanup(compactor.Stop)
	leases := etcd3.NewDefaultLeaseManagerConfig()
	leases.ReuseDurationSeconds = 1 // it adds to each time to live
	versioner := storage.APIObjectVersioner{}
	inner, err := etcd3.New(client, compactor, s.codec,
		func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} },
		func(key string) (string, string, error) { return s.parseKey(key) },
		"", "/pods/", pods, s.transformer, leases, etcd3.NewDefaultDecoder(s.codec, versioner), versioner)
	outside.Check(t, err)
	t.Cleanup(inner.Close)
	s.Interface = inner
	return s
}

// withEstimates lets the store estimate the sizes of objects.
func (s *store) withEstimates() *store {
	s.estimates = true
	outside.Check(s.t, s.EnableResourceSizeEstimation(func(ctx context.Context) (keys []string, err error) {
		r, err := s.client.KV.Get(ctx, "/pods/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		for i := 0; err == nil && i < len(r.Kvs); i++ {
			keys = append(keys, string(r.Kvs[i].Key))
		}
		return keys, err
	}))
	return s
}

// expectStreams checks at the end whether RangeStream has served lists. Kubernetes silently does without it.
func (s *store) expectStreams(want bool) {
	s.t.Cleanup(func() {
		n := s.calls.GetStreamReadsAndReset()
		if (n > 0 && feature.DefaultFeatureSupportChecker.Supports(storage.RangeStream)) != want {
			s.t.Errorf("%d calls of RangeStream; lists should use it: %v", n, want)
		}
	})
}

// advance raises the revision without a change of an object.
func (s *store) advance(ctx context.Context, t *testing.T) int64 {
	r, err := s.client.KV.Put(ctx, "elsewhere", "")
	outside.Check(t, err)
	return r.Header.Revision
}

// compact compacts as kube-apiserver does, and waits until the store's watch has reported that.
func (s *store) compact(ctx context.Context, t *testing.T, version string) {
	revision, err := strconv.ParseInt(version, 10, 64)
	outside.Check(t, err)
	s.compactions, _, _, err = etcd3.Compact(ctx, s.client.Client, s.compactions, revision)
	outside.Check(t, err)
	testwait.Until(t, func() bool { return s.CompactRevision() == revision }, "the store has not seen the compaction")
}

// checkKey checks the stored form of an object.
func (s *store) checkKey(ctx context.Context, t *testing.T, key string) {
	r, err := s.client.KV.Get(ctx, key)
	outside.Check(t, err)
	if len(r.Kvs) != 1 {
		t.Fatalf("%s is missing", key)
	}
	var pod example.Pod
	outside.Check(t, runtime.DecodeInto(s.codec, bytes.TrimPrefix(r.Kvs[0].Value, []byte(valuePrefix)), &pod))
	if pod.ResourceVersion != "" {
		t.Errorf("%s is stored with the resource version %s", key, pod.ResourceVersion)
	}
}

// checkCalls checks the cost of a list. A wrong limit or a wrong flag "more" in an answer would change it.
func (s *store) checkCalls(t *testing.T, page, objects uint64) {
	want := uint64(1)
	if page > 0 { // the first call counts as one object, and each further page is twice as long
		want = uint64(bits.Len64((objects+2*page-2)/(2*page))) + 1
	}
	read, calls := s.prefixer.GetReadsAndReset(), s.calls.GetReadsAndReset()+s.calls.GetStreamReadsAndReset()
	if read != objects || calls != want {
		t.Errorf("the list has read %d objects in %d calls, want %d in %d", read, calls, objects, want)
	}
}

// UpdateTransformer implements suite.InterfaceWithTransformerOverride.
func (s *store) UpdateTransformer(change suite.TransformerModifier) (undo func()) {
	return s.transformer.use(change(*s.transformer.inner.Load()))
}

// UnderlyingStorage implements suite.InterfaceWithPrefixTransformer.
func (s *store) UnderlyingStorage() storage.Interface { return s.Interface }

// UpdatePrefixTransformer implements suite.InterfaceWithPrefixTransformer.
func (s *store) UpdatePrefixTransformer(change suite.PrefixTransformerModifier) (undo func()) {
	return s.transformer.use(change(suite.NewPrefixTransformer([]byte(valuePrefix), false)))
}

// transformer passes values to another one, which a test can replace.
type transformer struct {
	inner atomic.Pointer[value.Transformer]
	fails atomic.Bool
}

func (x *transformer) use(inner value.Transformer) (undo func()) {
	old := x.inner.Swap(&inner)
	return func() { x.inner.Store(old) }
}

func (x *transformer) TransformToStorage(ctx context.Context, b []byte, c value.Context) ([]byte, error) {
	return (*x.inner.Load()).TransformToStorage(ctx, b, c)
}

func (x *transformer) TransformFromStorage(ctx context.Context, b []byte, c value.Context) ([]byte, bool, error) {
	if x.fails.Load() {
		return nil, false, errPlanted
	}
	return (*x.inner.Load()).TransformFromStorage(ctx, b, c)
}

// corruption returns the error for a corrupt object. Its type is not exported.
func corruption() error {
	broken := &transformer{}
	broken.fails.Store(true)
	wrapped := etcd3.WithCorruptObjErrorHandlingTransformer(broken)
	_, _, err := wrapped.TransformFromStorage(context.Background(), nil, nil)
	return err
}

// codec fails to decode when a test says so.
type codec struct {
	runtime.Codec
	fails atomic.Bool
}

func (c *codec) Decode(
	b []byte, kind *schema.GroupVersionKind, into runtime.Object,
) (runtime.Object, *schema.GroupVersionKind, error) {
	if c.fails.Load() {
		return nil, nil, errPlanted
	}
	return c.Codec.Decode(b, kind, into)
}
