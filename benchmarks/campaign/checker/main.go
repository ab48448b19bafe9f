// Checks a history of the fault campaign for linearizability, response bodies included.
//
//	checker history.jsonl
//
// Prints a line for each key that fails, and then exits with 1.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Op is one request and its response.
type Op struct {
	Key    string
	Kind   string // read, write or cas on a register; acquire or release on a lock
	Result string // ok, conflict or unknown
	Sent   string // the value, which no other write has, or the lock ID
	Shown  string // the value or lock ID in the response
	Index  uint64 // the modify index in the response
	Expect uint64 // the modify index that a cas sent
	Call   int64
	Return int64
}

// version is the state of a register. The zero value is a variable that does not exist.
type version struct {
	value string
	index uint64
}

var register = porcupine.Model{
	Init: func() any { return version{} },
	Step: func(state, input, _ any) (bool, any) {
		current, op := state.(version), input.(Op)
		shown := version{op.Shown, op.Index}
		switch {
		case op.Kind == "read":
			return shown == current, current
		case op.Result == "conflict":
			return shown == current && op.Expect != current.index, current
		}
		isAllowed := op.Kind == "write" || op.Expect == current.index
		return isAllowed && op.Shown == op.Sent && op.Index > current.index, shown
	},
}

// lock has the holder's lock ID as its state. The campaign's locks never expire.
var lock = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		holder, op := state.(string), input.(Op)
		succeeds, next := holder == op.Sent, ""
		if op.Kind == "acquire" {
			succeeds, next = succeeds || holder == "", op.Sent
		}
		if !succeeds {
			return op.Result != "ok", holder
		}
		return op.Result == "unknown" || op.Result == "ok" && op.Shown == next, next
	},
}

// registerHistory resolves the operations of unknown outcome. A write that no response shows constrains nothing, and is
// left out. Any other write took effect, at the index shown, before the first such response arrived.
func registerHistory(ops []Op) (history []porcupine.Operation) {
	firstShown := map[string]Op{}
	for _, op := range ops {
		if first, found := firstShown[op.Shown]; op.Result != "unknown" && (!found || op.Return < first.Return) {
			firstShown[op.Shown] = op
		}
	}
	for _, op := range ops {
		if op.Result == "unknown" {
			first, found := firstShown[op.Sent]
			if op.Kind == "read" || !found {
				continue
			}
			op.Shown, op.Index, op.Return = op.Sent, first.Index, max(first.Return, op.Call)
		}
		history = append(history, porcupine.Operation{Input: op, Call: op.Call, Return: op.Return})
	}
	return history
}

// lockHistory leaves the operations of unknown outcome open: they may take effect at any later time.
func lockHistory(ops []Op) (history []porcupine.Operation) {
	for _, op := range ops {
		if op.Result == "unknown" {
			op.Return = math.MaxInt64
		}
		history = append(history, porcupine.Operation{Input: op, Call: op.Call, Return: op.Return})
	}
	return history
}

func check(ops []Op) porcupine.CheckResult {
	if kind := ops[0].Kind; kind == "acquire" || kind == "release" {
		return porcupine.CheckOperationsTimeout(lock, lockHistory(ops), time.Minute)
	}
	return porcupine.CheckOperationsTimeout(register, registerHistory(ops), time.Minute)
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: checker history.jsonl")
	}
	file, err := os.Open(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	byKey := map[string][]Op{}
	for decoder := json.NewDecoder(file); decoder.More(); {
		var op Op
		if err := decoder.Decode(&op); err != nil {
			log.Fatalf("%s: %v", os.Args[1], err)
		}
		byKey[op.Key] = append(byKey[op.Key], op)
	}
	if len(byKey) == 0 {
		log.Fatal("the history is empty")
	}
	code := 0
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		switch check(byKey[key]) {
		case porcupine.Illegal:
			fmt.Printf("the history of %s is not linearizable\n", key)
			code = 1
		case porcupine.Unknown:
			fmt.Printf("the check of %s timed out\n", key)
			code = 1
		}
	}
	os.Exit(code)
}
