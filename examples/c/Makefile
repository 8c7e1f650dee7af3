# Needs quorlock installed (see README), and SQLite (libsqlite3-dev on Debian).
PACKAGES = quorlock sqlite3
CFLAGS = -std=c23 -D_DEFAULT_SOURCE -O2 -Wall -Wextra -Wpedantic -Werror -pthread $(shell pkg-config --cflags $(PACKAGES))
LDLIBS = $(shell pkg-config --libs $(PACKAGES))

all: cache configuration coupon_claims fenced_write http_handler long_work pipeline_finish single_instance

# It needs libuv (libuv1-dev) instead of SQLite.
libuv_daemon: PACKAGES = quorlock libuv

clean:
	rm -f cache configuration coupon_claims fenced_write http_handler libuv_daemon long_work pipeline_finish single_instance
