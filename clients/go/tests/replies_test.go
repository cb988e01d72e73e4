package redislock_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"redislock"
	"redislock/redislocktest"
)

// A replyStep is one step in replies.json, whose format is described in clients/conformance/README.md.
type replyStep struct {
	Request, Error string
	Reply          any
	Info           *lockSummary
	Pass, Times    int
}

type lockSummary struct {
	Holders []string
	Shared  bool
	Waiters int
}

func TestReplyTable(t *testing.T) {
	var table struct {
		Cases []struct {
			Name  string
			Steps []replyStep
		}
	}
	text, err := os.ReadFile("../../conformance/replies.json")
	if err = cmp.Or(err, json.Unmarshal(text, &table)); err != nil || len(table.Cases) == 0 {
		t.Fatal("no cases: ", err)
	}
	for _, c := range table.Cases {
		t.Run(c.Name, func(t *testing.T) {
			inMemory(t, func(t *testing.T, server *redislocktest.MemoryServer, locks *redislock.Locks) {
				tokens := map[string]int64{}
				for _, step := range c.Steps {
					switch {
					case step.Pass > 0:
						time.Sleep(time.Duration(step.Pass) * time.Millisecond)
					case step.Info != nil:
						checkInfo(t, locks, step)
					default:
						for number := range max(step.Times, 1) {
							checkReply(t, server, step, strings.ReplaceAll(step.Request, "#", fmt.Sprint(number+1)), tokens)
						}
					}
				}
			})
		})
	}
}

func checkInfo(t *testing.T, locks *redislock.Locks, step replyStep) {
	info, err := locks.Inspect(t.Context(), strings.TrimPrefix(step.Request, "LOCK.INFO "))
	check(t, err)
	got := lockSummary{Holders: []string{}, Shared: info.Shared, Waiters: info.Waiters}
	for _, holder := range info.Holders {
		got.Holders = append(got.Holders, holder.Owner)
	}
	slices.Sort(got.Holders)
	if !reflect.DeepEqual(got, *step.Info) {
		t.Fatalf("%s: want %v, got %v", step.Request, *step.Info, got)
	}
}

func checkReply(t *testing.T, server *redislocktest.MemoryServer, step replyStep, request string, tokens map[string]int64) {
	var words []any
	for _, word := range strings.Split(request, " ") {
		if token, ok := tokens[word]; ok {
			word = fmt.Sprint(token)
		}
		words = append(words, word)
	}
	reply, err := server.Do(t.Context(), words...).Int64()
	isRight := err == nil
	switch want := step.Reply.(type) {
	case float64:
		isRight = isRight && reply == int64(want)
	case string:
		if _, ok := tokens[want]; !ok {
			for _, earlier := range tokens {
				isRight = isRight && reply > earlier
			}
			tokens[want] = reply
		}
		isRight = isRight && reply > 0 && reply == tokens[want]
	default:
		isRight = errors.Is(err, redis.Nil)
		if step.Error != "" {
			isRight = strings.HasPrefix(fmt.Sprint(err), step.Error+" ")
		}
	}
	if !isRight {
		t.Fatalf("%s: want %v %s, got %d %v", request, step.Reply, step.Error, reply, err)
	}
}
