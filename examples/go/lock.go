// Takes a lock through cgo, and cancels the wait through a context. See docs/other-languages.md.
package main

/*
#cgo pkg-config: quorlock
#include <quorlock.h>
#include <stdlib.h>
*/
import "C"

import (
	"context"
	"errors"
	"fmt"
	"time"
	"unsafe"
)

// why returns the request's last error, whichever thread the call ran on.
func why(request *C.quorlock_client) error {
	detail := C.quorlock_error{size: C.sizeof_quorlock_error}
	C.quorlock_last_error(request, &detail)
	return errors.New(C.GoString(&detail.message[0]))
}

// acquire waits for the lock, but no longer than ctx.
func acquire(ctx context.Context, client *C.quorlock_client, name string) (*C.quorlock_lease, error) {
	var request *C.quorlock_client
	C.quorlock_client_for_request(client, &request)
	defer C.quorlock_client_free(request)
	text := C.CString(name)
	defer C.free(unsafe.Pointer(text))

	var lease *C.quorlock_lease
	status := make(chan C.quorlock_status)
	go func() { status <- C.quorlock_client_acquire(request, text, nil, &lease) }()
	var got C.quorlock_status
	select {
	case got = <-status:
	case <-ctx.Done():
		C.quorlock_client_interrupt(request)
		got = <-status
	}
	if got != C.QUORLOCK_OK {
		return nil, why(request)
	}
	return lease, nil
}

func main() {
	url := C.CString("redis://localhost")
	defer C.free(unsafe.Pointer(url))
	var options C.quorlock_client_options
	C.quorlock_client_options_init_language(&options)
	options.language = C.CString("go")
	defer C.free(unsafe.Pointer(options.language))
	var client *C.quorlock_client
	if C.quorlock_client_new(&url, 1, &options, &client) != C.QUORLOCK_OK {
		panic("the URL is wrong")
	}
	defer C.quorlock_client_free(client)

	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	lease, err := acquire(ctx, client, "invoice/42")
	if err != nil {
		panic(err)
	}
	defer C.quorlock_lease_free(lease)
	defer C.quorlock_lease_release(lease) // release explicitly: Go does not call C's exit
	fmt.Println("fencing token", C.quorlock_lease_fence(lease))
}
