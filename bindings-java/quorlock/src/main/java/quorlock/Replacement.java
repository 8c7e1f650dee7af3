package quorlock;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.function.LongConsumer;
import org.jspecify.annotations.Nullable;

/**
 * Replaces a whole Redis value, from {@link Atomic#replace}. Readers see the old value or the new one. It is immutable and reusable.
 *
 * <p>The new value is built under a temporary key, so it never has to fit in memory. If that fails, the key keeps its old value.
 */
public final class Replacement {
    private final Handle client;
    private final String key;
    private final Kind kind;
    private final @Nullable Duration ttl;
    private final @Nullable LongConsumer progress;

    /** The type of the new value. Its elements are strings, byte arrays or numbers. */
    public enum Kind {
        /** The items are joined. */
        STRING,
        /** Each item is a {@link Map.Entry} of a field and its value. */
        HASH,
        /** Each item is an element. */
        LIST,
        /** Each item is a member. */
        SET,
        /** Each item is a {@link Map.Entry} of a member and its score. */
        SORTED_SET
    }

    Replacement(Handle client, String key, Kind kind, @Nullable Duration ttl, @Nullable LongConsumer progress) {
        this.client = client;
        this.key = key;
        this.kind = kind;
        this.ttl = ttl;
        this.progress = progress;
    }

    /** Sets the new value's TTL. By default, the key keeps its current one. */
    public Replacement ttl(@Nullable Duration ttl) {
        return new Replacement(client, key, kind, ttl, progress);
    }

    /** Sets a function that receives the size so far, after each batch. */
    public Replacement progress(@Nullable LongConsumer progress) {
        return new Replacement(client, key, kind, ttl, progress);
    }

    /**
     * Writes {@code items}, swaps them in, and returns their number, or a string's length in bytes. No items delete the key.
     *
     * @throws ServerRefusedException if the key has another type
     */
    public long with(Iterable<?> items) {
        Upload upload = new Upload(items);
        try {
            while (upload.items.hasNext()) {
                report(upload.addBatch().await());
            }
            return upload.commit().await();
        } catch (RuntimeException error) {
            upload.discard().await();
            throw error;
        } finally {
            upload.handle.free();
        }
    }

    /** The asynchronous form of {@link #with}. A pooled thread reads the items. Cancelling prevents a swap that has not started. */
    public CompletableFuture<Long> withAsync(Iterable<?> items) {
        return Errors.inFuture(() -> {
            Upload upload = new Upload(items);
            Steps steps = new Steps();
            CompletableFuture<Long> size =
                    CompletableFuture.completedFuture(upload).thenComposeAsync(it -> addAll(it, steps), Threads.CALLBACKS);
            return steps.resultOf(size.exceptionallyCompose(error -> upload.discard().start().thenCompose(discarded -> size))
                    .whenComplete((value, error) -> upload.handle.free()));
        });
    }

    private CompletionStage<Long> addAll(Upload upload, Steps steps) {
        if (!upload.items.hasNext()) {
            return steps.start(upload.commit());
        }
        return steps.start(upload.addBatch()).thenCompose(size -> {
            report(size);
            return addAll(upload, steps);
        });
    }

    private void report(long size) {
        if (progress != null) {
            progress.accept(size);
        }
    }

    /** One run of the replacement. */
    private final class Upload {
        final Iterator<?> items;
        final Handle handle;
        private final int batchSize;

        Upload(Iterable<?> source) {
            items = Errors.notNull("items", source).iterator();
            String kindName = Errors.notNull("kind", kind).name().toLowerCase(Locale.ROOT);
            Fields created = Native.call("replacement.create", client, key, kindName, ttl).fields();
            handle = new Handle(created.id(), client);
            batchSize = created.integer();
        }

        Call<Long> addBatch() {
            List<Object> parts = new ArrayList<>();
            for (int count = 0; count < batchSize && items.hasNext(); count++) {
                Object item = items.next();
                if (kind != Kind.HASH && kind != Kind.SORTED_SET) {
                    parts.add(Words.of("items", item));
                } else if (item instanceof Map.Entry<?, ?> pair) {
                    parts.add(Words.of("items", pair.getKey()));
                    parts.add(Words.of("items", pair.getValue()));
                } else {
                    throw Errors.invalid("items", Words.describe(item), "must be a Map.Entry in a hash or a sorted set");
                }
            }
            return new Call<>("replacement.add", Fields::number, handle, parts);
        }

        Call<Long> commit() {
            return new Call<>("replacement.commit", Fields::number, handle).toCompletion();
        }

        Call<@Nullable Void> discard() {
            return Call.withoutResult("replacement.discard", handle).toCompletion();
        }
    }
}
