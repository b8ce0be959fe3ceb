// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"flag"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"

	"evensong/internal/server/config"
)

func TestEachFlagOfEtcdHasAdvice(t *testing.T) {
	flags := flag.NewFlagSet("etcd", flag.ContinueOnError)
	embed.NewConfig().AddFlags(flags)
	names := []string{"config-file", "discovery-fallback", "initial-cluster-state", "v2-deprecation"} // of its main
	flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if len(names) < 100 {
		t.Fatalf("etcd has only the flags %v", names)
	}
	for _, name := range names {
		if config.EtcdFlagAdvice(name) == "" {
			t.Errorf("--%s has no advice", name)
		}
	}
}
