# Takes a lock through Fiddle. See docs/other-languages.md.
require "fiddle/import"
require "timeout"

module Quorlock
  extend Fiddle::Importer
  dlload "libquorlock.so.0"
  extern "int quorlock_client_new(const char **urls, size_t n, void *options, void **client)"
  extern "int quorlock_client_for_request(void *client, void **request)"
  extern "void quorlock_client_interrupt(void *request)"
  extern "void quorlock_client_free(void *client)"
  extern "int quorlock_client_acquire(void *client, const char *name, void *options, void **lease)"
  extern "uint64_t quorlock_lease_fence(void *lease)"
  extern "int quorlock_lease_release(void *lease)"
  extern "void quorlock_lease_free(void *lease)"
  extern "size_t quorlock_last_error_message(char *text, size_t len)"

  # Calls a function whose last argument is an output handle, and returns that handle.
  def self.made(name, *args)
    place = Fiddle::Pointer.malloc(Fiddle::SIZEOF_VOIDP, Fiddle::RUBY_FREE)
    return place.ptr if send("quorlock_#{name}", *args, place).zero?

    text = Fiddle::Pointer.malloc(1000, Fiddle::RUBY_FREE)
    quorlock_last_error_message(text, text.size)
    raise text.to_s
  end

  # Holds the lock while the block runs. Timeout and Ctrl-C cannot interrupt C code, so a separate thread waits.
  def self.lock(client, name)
    lease = nil
    request = made(:client_for_request, client)
    waiter = Thread.new { lease = made(:client_acquire, request, name, nil) }
    waiter.report_on_exception = false
    waiter.join
    yield quorlock_lease_fence(lease)
  ensure
    quorlock_client_interrupt(request)
    waiter&.join rescue nil
    quorlock_lease_release(lease)
    quorlock_lease_free(lease)
    quorlock_client_free(request)
  end
end

url = Fiddle::Pointer["redis://localhost"]
client = Quorlock.made(:client_new, url.ref, 1, nil)
Timeout.timeout(5) do
  Quorlock.lock(client, "invoice/42") { |fence| puts "fencing token #{fence}" }
end
