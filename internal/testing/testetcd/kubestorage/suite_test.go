// SPDX-License-Identifier: Apache-2.0

package kubestorage

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/component-base/featuregate"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

// A test is one call of a function of the suite.
type test struct {
	function any
	variant  string
	gates    gates
	// last returns the arguments after the context and t. Nil means the store alone.
	last func(s *store) []any
}

type gates = map[featuregate.Feature]bool

// exceptions has the reason for each function of the suite that no test calls.
var exceptions = map[string]string{
	"RunTestOptionalWatchBookmarksWithCorrectResourceVersion": "only the watch cache makes these bookmarks",
}

func tests() []test {
	var (
		unsafe     = gates{features.AllowUnsafeMalformedObjectDeletion: true}
		unwatched  = gates{features.ListFromCacheSnapshot: false} // or the reads of the compactor count
		checkKey   = func(s *store) []any { return []any{s, s.checkKey} }
		checkCalls = func(s *store) []any { return []any{s, s.checkCalls} }
		compact    = func(s *store) []any { return []any{s, s.compact} }
		corrupt    = func(s *store) []any { return []any{s, corruption()} }
		badCodec   = func(s *store) []any { return []any{s, s.codec.fails.Store} }
		withCodec  = func(s *store) []any { return []any{s, "", s.codec} }
		stats      = func(s *store) []any { return []any{s, s.codec, s.transformer, s.estimates} }
	)
	all := []test{
		{function: suite.RunTestCreate, last: checkKey},
		{function: suite.RunTestGuaranteedUpdate, last: checkKey},
		{function: suite.RunTestListContinuation, last: checkCalls},
		{function: suite.RunTestListContinuationWithFilter, last: checkCalls},
		{function: suite.RunTestListPaginationRareObject, gates: unwatched, last: checkCalls},
		{function: suite.RunTestListInconsistentContinuation, last: compact},
		{function: suite.RunTestWatchFromZero, last: compact},
		{function: suite.RunTestCompactRevision, last: func(s *store) []any { return []any{s, s.advance, s.compact} }},
		{function: suite.RunTestGetListNonRecursive, last: func(s *store) []any { return []any{s.advance, s} }},
		{function: suite.RunOptionalTestProgressNotify, last: func(s *store) []any { return []any{s, s.advance} }},
		{function: suite.RunTestWatchDispatchBookmarkEvents, last: func(s *store) []any { return []any{s, false} }},
		{function: suite.RunTestGet, last: func(s *store) []any { return []any{s, s.advance} }},
		{function: suite.RunTestOptimisticConcurrency, last: func(s *store) []any { return []any{s, false, s.lists} }},
		{function: suite.RunTestDeleteOnce, last: withCodec},
		{function: suite.RunTestUpdateOnce, last: withCodec},
		{function: suite.RunTestWatchMultiKeyTransaction, last: func(s *store) []any {
			return []any{s, s.client.Client}
		}},
		{function: suite.RunTestWatchResync, last: func(s *store) []any {
			return []any{s, false, false, s.compact, (func())(nil), (func())(nil)}
		}},
		{function: suite.RunTestWatchWithoutPrevKVReverseError, last: func(s *store) []any {
			s.parseKey = func(string) (string, string, error) { return "", "", errPlanted }
			return []any{s, errPlanted}
		}},
		{function: suite.RunTestStats, variant: "counts", last: stats},
		{function: suite.RunTestStats, variant: "sizes", last: func(s *store) []any {
			return stats(s.withEstimates())
		}},
		{function: suite.RunTestWatchWithUnsafeDelete, gates: unsafe, last: corrupt},
		{function: suite.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError, gates: unsafe},
		{
			function: suite.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError,
			gates:    unsafe, last: badCodec,
		},
		{function: suite.RunTestDeleteExpectedTransformOrDecodeError, variant: "codec", gates: unsafe, last: badCodec},
		{
			function: suite.RunTestDeleteExpectedTransformOrDecodeError, variant: "transformer", gates: unsafe,
			last: func(s *store) []any { return []any{s, s.transformer.fails.Store} },
		},
		{
			function: suite.RunTestGetListWithoutErrorAggregation,
			gates:    gates{features.AllowUnsafeMalformedObjectDeletion: false}, last: corrupt,
		},
		{function: suite.RunTestGetListWithErrorAggregation, gates: unsafe, last: func(s *store) []any {
			s.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(s.Interface, pods)
			return corrupt(s)
		}},
	}
	for _, on := range []bool{false, true} {
		variant, g := fmt.Sprint("RangeStream=", on), gates{features.EtcdRangeStream: on}
		all = append(all,
			test{suite.RunTestList, variant, g, func(s *store) []any {
				s.expectStreams(on)
				return []any{s, s.compact, false, s.lists}
			}},
			test{suite.RunTestConsistentList, variant, g, func(s *store) []any {
				return []any{s, s.advance, false, true, false}
			}},
			test{suite.RunTestWatchDeleteEventObjectHaveLatestRV, fmt.Sprint("WithoutPrevKV=", on), nil,
				func(s *store) []any { return []any{s, true, on, s.watches} }},
			test{suite.RunWatchSemantics, variant, g, nil},
			test{suite.RunWatchSemanticInitialEventsExtended, variant, g, nil},
			test{suite.RunWatchListMatchSingle, variant, g, nil},
		)
	}
	for _, f := range []any{
		suite.RunTestCreateWithTTL, suite.RunTestCreateWithKeyExist, suite.RunTestKeySchema,
		suite.RunTestUnconditionalDelete, suite.RunTestConditionalDelete, suite.RunTestDeleteWithConflict,
		suite.RunTestDeleteWithSuggestion, suite.RunTestDeleteWithSuggestionAndConflict,
		suite.RunTestDeleteWithSuggestionOfDeletedObject, suite.RunTestValidateDeletionWithSuggestion,
		suite.RunTestValidateDeletionWithOnlySuggestionValid, suite.RunTestPreconditionalDeleteWithSuggestion,
		suite.RunTestPreconditionalDeleteWithOnlySuggestionPass, suite.RunTestGetListRecursivePrefix,
		suite.RunTestListResourceVersionMatch, suite.RunTestListPaging, suite.RunTestNamespaceScopedList,
		suite.RunTestGuaranteedUpdateWithTTL, suite.RunTestGuaranteedUpdateChecksStoredData,
		suite.RunTestGuaranteedUpdateWithConflict, suite.RunTestGuaranteedUpdateWithSuggestionAndConflict,
		suite.RunTestTransformationFailure,

		suite.RunTestWatch, suite.RunTestDeleteTriggerWatch, suite.RunTestWatchFromNonZero, suite.RunTestWatchError,
		suite.RunTestDelayedWatchDelivery, suite.RunTestWatchContextCancel, suite.RunTestWatcherTimeout,
		suite.RunTestWatchInitializationSignal,
		suite.RunTestClusterScopedWatch, suite.RunTestNamespaceScopedWatch,
		suite.RunSendInitialEventsBackwardCompatibility, suite.RunWatchErrorIsBlockingFurtherEvents,
	} {
		all = append(all, test{function: f})
	}
	return all
}

// name returns the name of the function.
func (c *test) name() string {
	full := runtime.FuncForPC(reflect.ValueOf(c.function).Pointer()).Name()
	return full[strings.LastIndexByte(full, '.')+1:]
}

// TestSuite runs each test on new daemons. It calls by reflection, so TestSuiteIsComplete sees what really runs.
func TestSuite(t *testing.T) {
	outside.Long(t)
	for i, c := range tests() {
		t.Run(strings.TrimSpace(c.name()+" "+c.variant), func(t *testing.T) {
			urls := cluster.Start(t, cluster.Options{Flags: []string{"--etcd-progress-interval", "1s"}}).URLs()
			s := newStore(t, urls[i%len(urls)], c.gates)
			last := []any{s}
			if c.last != nil {
				last = c.last(s)
			}
			var arguments []reflect.Value
			for _, a := range append([]any{t.Context(), t}, last...) {
				arguments = append(arguments, reflect.ValueOf(a))
			}
			reflect.ValueOf(c.function).Call(arguments)
		})
	}
}

// TestSuiteIsComplete finds the tests that a new version of Kubernetes adds.
func TestSuiteIsComplete(t *testing.T) {
	called := map[string]bool{}
	for _, c := range tests() {
		called[c.name()] = true
	}
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", reflect.TypeFor[suite.Compaction]().PkgPath()).Output()
	outside.Check(t, err)
	files, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), "*.go"))
	outside.Check(t, err)
	found := 0
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		outside.Check(t, err)
		for _, d := range parsed.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || !strings.HasPrefix(f.Name.Name, "Run") || strings.HasPrefix(f.Name.Name, "RunBenchmark") {
				continue
			}
			found++
			if called[f.Name.Name] == (exceptions[f.Name.Name] != "") {
				t.Errorf("%s must be either a test or an exception", f.Name.Name)
			}
		}
	}
	if found != len(called)+len(exceptions) {
		t.Errorf("of %d functions, %d are called and %d are exceptions", found, len(called), len(exceptions))
	}
	t.Logf("%d of %d functions are called, in %d tests", len(called), found, len(tests()))
}
