// SPDX-License-Identifier: Apache-2.0

// Command process prints the state of its process that an import can change, one fact on each line.
package main

import (
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"reflect"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"syscall"
)

func main() {
	printRoutes(reflect.ValueOf(http.DefaultServeMux))
	flag.VisitAll(func(f *flag.Flag) { fmt.Println("flag", f.Name) })
	for _, p := range pprof.Profiles() {
		fmt.Println("profile", p.Name())
	}
	for s := range syscall.Signal(32) {
		fmt.Println("ignores", s, signal.Ignored(s))
	}
	fmt.Println("goroutines", runtime.NumGoroutine()) // signal.Notify starts one, too
	fmt.Println("runtime", runtime.GOMAXPROCS(0), debug.SetGCPercent(100), debug.SetMemoryLimit(-1))
	fmt.Println("mutex profile", runtime.SetMutexProfileFraction(-1))
	fmt.Println("variables", len(os.Environ()))
	fmt.Printf("log %d %q %T %T\n", log.Flags(), log.Prefix(), log.Writer(), slog.Default().Handler())
	fmt.Printf("network %T %v %v\n", http.DefaultTransport, http.DefaultClient, net.DefaultResolver.PreferGo)
}

// printRoutes searches a mux for its patterns, because no method lists them.
func printRoutes(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		printRoutes(v.Elem())
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			printRoutes(element)
		}
	case reflect.Struct:
		if v.Type().Name() == "pattern" {
			fmt.Println("route", v.FieldByName("str"))
		}
		for _, field := range v.Fields() {
			printRoutes(field)
		}
	}
}
