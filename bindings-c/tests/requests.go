// A service in Go, where two calls in a row may run on different threads: each request gets the error of its own call, and its
// context ends its own wait. Built together with examples/go/lock.go, whose main is `page` here.
package main

/*
#cgo pkg-config: quorlock
#include <quorlock.h>
#include <stdlib.h>
*/
import "C"

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
	"unsafe"
)

var client *C.quorlock_client

func check(fine bool, what ...any) {
	if !fine {
		fmt.Fprintln(os.Stderr, what...)
		os.Exit(1)
	}
}

// Acquires a lock, and checks the errors of several calls that then fail.
func serve(number int) {
	var request *C.quorlock_client
	check(C.quorlock_client_for_request(client, &request) == C.QUORLOCK_OK, "no request")
	defer C.quorlock_client_free(request)
	name := fmt.Sprintf("order-%d", number)
	text := C.CString(name)
	defer C.free(unsafe.Pointer(text))
	lastError := C.quorlock_error{size: C.sizeof_quorlock_error}
	is := func(status C.quorlock_status, expectedText string) {
		C.quorlock_last_error(request, &lastError)
		message := C.GoString(&lastError.message[0])
		check(lastError.status == status && strings.Contains(message, expectedText), name, "reports", lastError.status, message)
	}

	var held, lease *C.quorlock_lease
	check(C.quorlock_client_acquire(request, text, nil, &held) == C.QUORLOCK_OK, name, "is not free")
	for n := 0; n < 20; n++ {
		check(C.quorlock_client_try_acquire(request, text, nil, &lease) == C.QUORLOCK_BUSY, name, "is free")
		is(C.QUORLOCK_BUSY, "\""+name+"\"")
		check(C.quorlock_lease_extend(held, C.uint32_t(number), nil) == C.QUORLOCK_INVALID, "a short TTL is fine")
		is(C.QUORLOCK_INVALID, fmt.Sprintf("ttl = %d ms", number))
	}
	check(C.quorlock_lease_release(held) == C.QUORLOCK_OK, name, "is lost")
	check(C.quorlock_lease_release(held) == C.QUORLOCK_CLOSED, name, "is released twice")
	is(C.QUORLOCK_CLOSED, "\""+name+"\"")
	C.quorlock_lease_free(held)
}

// Waits for a lock that nobody releases, until its context ends: before the call, as it begins, or later.
func giveUp(number int) {
	ctx, cancel := context.WithCancel(context.Background())
	end := func() {
		time.Sleep(time.Duration(number-50) * 20 * time.Microsecond)
		cancel()
	}
	if number < 50 {
		end()
	} else {
		go end()
	}
	lease, err := acquire(ctx, client, "taken")
	check(lease == nil && strings.Contains(err.Error(), "interrupted"), "the wait ended by", err)
}

// Runs the requests concurrently.
func each(count int, request func(number int)) {
	var all sync.WaitGroup
	for number := 0; number < count; number++ {
		all.Add(1)
		go func(number int) {
			defer all.Done()
			request(number)
		}(number)
	}
	all.Wait()
}

func main() {
	page()
	url := C.CString(os.Args[1])
	defer C.free(unsafe.Pointer(url))
	options := C.quorlock_client_options{}
	C.quorlock_client_options_init(&options)
	options.server_timeout_ms = 5000
	check(C.quorlock_client_new(&url, 1, &options, &client) == C.QUORLOCK_OK, "no client")
	each(200, serve)

	taken, err := acquire(context.Background(), client, "taken")
	check(err == nil, err)
	var other *C.quorlock_lease
	waiterDone := make(chan struct{})
	go func() {
		other, err = acquire(context.Background(), client, "taken")
		close(waiterDone)
	}()
	each(100, giveUp)
	check(C.quorlock_lease_release(taken) == C.QUORLOCK_OK, "the lock is lost")
	<-waiterDone
	check(err == nil && C.quorlock_lease_release(other) == C.QUORLOCK_OK, "somebody else's context ended the wait:", err)
}
