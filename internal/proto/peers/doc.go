// SPDX-License-Identifier: Apache-2.0

// Package peers has the table of known daemons that packages membership, detect and admit share.
//
// Each daemon has a Row in a slot, and a Set has a bit for each slot. Slot 0 is this daemon. The rows say which daemons
// hear each other, so together they are a reachability matrix. The table answers questions about that matrix:
//
//   - which daemons live (living.go), and which have departed (departed.go);
//   - into which cliques some candidates divide (cliques.go), and which clique comes first (prefer.go);
//   - whether some daemons can go on without the others (majority.go).
//
// The table sends no packet and runs no timer. The comments of Table and Row name the package that writes each field.
// A package keeps its private state for each daemon in a Column.
package peers
