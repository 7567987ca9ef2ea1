//! The API server's limits and timeouts. Exceeding a limit causes an error response, never a panic.
pub(crate) mod holder;

use std::time::Duration;

/// Open connections, shared fairly between clients.
pub const CONNECTIONS_MAX: usize = 16_384;
/// Open watches on one member, shared fairly between clients.
pub const WATCHES_MAX: usize = 65_536;
/// Bytes of request line and headers of one HTTP/1 request.
pub const HEADER_BYTES_MAX: usize = 64 * 1024;
/// Streams of one HTTP/2 connection. kube-apiserver allows 100.
pub const STREAMS_MAX: u32 = 250;
/// Bytes of HTTP/2 frames that are joined into one write: three TLS records, which fit into the
/// buffer of the TLS library.
pub const COALESCED_BYTES_MAX: usize = 48 * 1024;
/// A TLS handshake that takes longer is dropped.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for reading the request headers.
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for reading the request body.
pub const BODY_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// A body must keep up with this rate, after `BODY_RATE_GRACE`.
pub const BODY_BYTES_PER_SECOND_MIN: u64 = 1_024;
/// How far a body may fall behind that rate.
pub const BODY_RATE_GRACE: Duration = Duration::from_secs(10);
/// Timeout of a request that is not long-running (kube-apiserver's `--request-timeout`).
pub const REQUEST_MAX: Duration = Duration::from_secs(60);
/// Idle timeout of a connection, as in kube-apiserver. Detection can take twice as long.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// A server that stops waits this long for the requests in flight.
pub const SHUTDOWN_MAX: Duration = Duration::from_secs(5);
/// Approximate size of the chunks in which lists and watches are sent.
/// Most of them then fit into the 64 KiB that the TLS library sends in one write.
pub const CHUNK_BYTES: usize = 56 * 1024;
/// The protobuf of listed objects that is kept, and how long a full cache keeps it at least.
pub const ITEM_CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
pub const ITEM_CACHE_AGE_MIN: Duration = Duration::from_secs(60);
/// A list whose objects have more bytes is sent in chunks.
pub const WHOLE_LIST_BYTES_MAX: usize = 256 * 1024;
/// Responses of at least this size are sent in pieces, and compressed if the client accepts gzip,
/// as in kube-apiserver.
pub const LARGE_RESPONSE_BYTES_MIN: usize = 128 * 1024;
/// Size of such a piece. Compressing it takes about one `TURN`.
pub const PIECE_BYTES: usize = 16 * 1024;
/// The same for a response that is only encrypted.
pub const PLAIN_PIECE_BYTES: usize = 63 * 1024;
/// How long a list or a large response computes before other requests run.
pub const TURN: Duration = Duration::from_micros(100);
/// Objects that a list selects from before it looks at the clock.
pub const OBJECTS_PER_STEP: usize = 8;
/// Conflicts after which a read-modify-write fails with 409. Each conflict means that another write
/// succeeded, and a member has only a few hundred writes in flight.
pub const WRITE_ATTEMPTS: usize = 1_024;
/// Conflicts on a ResourceQuota after which a write fails with 503.
pub const QUOTA_ATTEMPTS: usize = 64;
/// Random candidates that generateName or an address allocation tries before it fails.
pub const DRAW_ATTEMPTS: usize = 16;
/// Interval between the bookmarks of an idle watch.
pub const BOOKMARK_EVERY: Duration = Duration::from_secs(60);
/// The last bookmark is sent this long before a watch times out, as in kube-apiserver.
pub const BOOKMARK_BEFORE_END: Duration = Duration::from_secs(2);
/// A watch without timeoutSeconds ends at random between this and twice this, so that clients
/// spread over the members.
pub const WATCH_SECONDS_MIN: u64 = 1_800;
/// Lifetime of a continue token. After it, the client gets 410 and a token that continues at the
/// current revision.
pub const CONTINUE_MILLIS_MAX: u64 = 5 * 60 * 1_000;
/// How far back lists and watches may start for users without permission to read history. It is
/// kube-apiserver's `--etcd-compaction-interval`.
pub const UNRESTRICTED_HISTORY: Duration = Duration::from_secs(5 * 60);
/// How long the values of a Secret are shown after it was changed or deleted, as in Kubernetes.
pub const SECRET_HISTORY: Duration = Duration::from_secs(5 * 60);
/// How long a request waits for a majority at a member that has had none for many seconds. That
/// covers the two round trips of a follower's read between regions.
pub const STALE_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a read waits for a revision that this member has not seen yet.
pub const REVISION_WAIT_MAX: Duration = Duration::from_secs(3);
/// Objects that deletecollection deletes in one command.
pub const DELETE_BATCH: usize = 256;
/// Total size of a response's `Warning` headers, as in kube-apiserver. Further warnings are
/// dropped.
pub const WARNINGS_BYTES_MAX: usize = 4 * 1024;
/// Each warning is truncated to this size if the total is too large.
pub const WARNING_BYTES: usize = 256;
/// Cached kind registries: the current one, and those of recently read past revisions.
pub const KIND_REGISTRIES_MAX: usize = 8;
/// Total size of the objects that deletecollection deletes in one command. A single object may
/// exceed it.
pub const DELETE_BATCH_BYTES: usize = 4 * 1024 * 1024;
/// Parameters in one query string.
pub const QUERY_PARAMETERS_MAX: usize = 256;
/// Views kept for clients that page through a list; each shares most of its memory with the
/// present.
pub const PAGED_VIEWS_MAX: usize = 128;
/// The user agent is truncated to this size.
pub const AGENT_BYTES_MAX: usize = 128;
/// Larger YAML bodies are decoded on a blocking thread.
pub const YAML_INLINE_BYTES_MAX: usize = 8 * 1024;
/// Size of a request that gives a node some files of a volume from a backup.
pub(crate) const VOLUME_STEP_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Size of a body that is not a stored object: options, a review, a Scale.
pub const PLAIN_BYTES_MAX: usize = 64 * 1024;
/// Size and time limits for discarding an unread request body before responding.
pub const DISCARD_BYTES_MAX: usize = 64 * 1024 * 1024;
pub const DISCARD_TIMEOUT: Duration = Duration::from_secs(3);
/// Longer bearer tokens are not parsed as JWTs.
pub const TOKEN_BYTES_MAX: usize = 32 * 1024;
/// Entries in a token cache.
pub const CACHED_TOKENS_MAX: usize = 4_096;
/// How long a verified signature is cached. Expiry and bound objects are still checked on every
/// request.
pub const SIGNATURE_CACHE_TTL: Duration = Duration::from_secs(10 * 60);
/// Allowed clock skew, and how long a token outlives the deletion time of its bound object, as in
/// Kubernetes.
pub const TOKEN_LEEWAY: Duration = Duration::from_secs(60);
/// Default lifetime of a requested token, as in Kubernetes.
pub const TOKEN_SECONDS: i64 = 3_600;
/// Timeout of a request to a token webhook or OIDC issuer.
pub const OUTBOUND_TIMEOUT: Duration = Duration::from_secs(10);
/// Size of the response to such a request.
pub const OUTBOUND_RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// How long an OIDC issuer's keys are cached.
pub const ISSUER_KEYS_TTL: Duration = Duration::from_secs(60 * 60);
/// Minimum interval between refreshes of an OIDC issuer's keys.
pub const ISSUER_REFRESH_MIN: Duration = Duration::from_secs(10);
/// How long a token webhook's result is cached: for an accepted token (as in Kubernetes), and for a
/// rejected one.
pub const WEBHOOK_ACCEPTED_TTL: Duration = Duration::from_secs(2 * 60);
pub const WEBHOOK_REJECTED_TTL: Duration = Duration::from_secs(10);
/// Attempts to call a token webhook, and the delay between them.
pub const WEBHOOK_ATTEMPTS: usize = 3;
pub const WEBHOOK_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Idle connections to one webhook or aggregated API server.
pub const EXTENSION_IDLE_CONNECTIONS_MAX: usize = 64;
/// Such a connection is closed after this time, or at most twice this time.
pub const EXTENSION_IDLE_TIMEOUT: Duration = Duration::from_secs(25);
/// Endpoints of a Service that one call tries to connect to.
pub const EXTENSION_ENDPOINTS_TRIED_MAX: usize = 3;
/// Concurrent calls to one admission webhook.
pub const WEBHOOK_CALLS_MAX: usize = 64;
/// Concurrent calls to all admission webhooks. The first `WEBHOOK_CALLS_RESERVED` calls to each do
/// not count.
pub const ALL_WEBHOOK_CALLS_MAX: usize = 256;
/// The calls that each admission webhook may have, whatever the others have.
pub const WEBHOOK_CALLS_RESERVED: usize = 8;
/// Requests that call one admission webhook or wait for that, shared fairly between clients.
pub const WEBHOOK_REQUESTS_MAX: usize = 512;
/// Size of the answer of an admission webhook.
pub const WEBHOOK_RESPONSE_BYTES_MAX: usize = 3 * 1024 * 1024;
/// As `WRITE_ATTEMPTS`, for a write that calls a webhook in each attempt.
pub const WEBHOOK_WRITE_ATTEMPTS: usize = 32;
/// A webhook's message is cut to this size.
pub const WEBHOOK_MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// Warnings, audit annotations and causes that webhooks and policies give one request, each.
pub const ADMISSION_REMARKS_MAX: usize = 128;
/// The value of such an annotation is cut to this size.
pub const ADMISSION_ANNOTATION_BYTES_MAX: usize = 32 * 1024;
/// How much of a webhook's error page is shown to the client.
pub const WEBHOOK_ERROR_BYTES_MAX: usize = 512;
/// The redirects that one call of a webhook follows, as in Go.
pub const WEBHOOK_REDIRECTS_MAX: usize = 10;
/// How much of an unauthenticated client's body is discarded before responding.
pub const ANONYMOUS_DISCARD_BYTES_MAX: usize = 64 * 1024;
/// Time limit for the same.
pub const ANONYMOUS_DISCARD_TIMEOUT: Duration = Duration::from_millis(200);
/// Encoded watch events cached per format: one full batch.
pub const ENCODED_EVENTS_MAX: usize = 1_024;
/// Total size of those events.
pub const ENCODED_EVENTS_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Timeout for reading a watch's last events from the log after its CustomResourceDefinition was
/// changed or deleted.
pub const WATCH_END_MAX: Duration = Duration::from_secs(5);
/// Lock shards of the table of open watches; a power of two.
pub const WATCH_SHARDS: usize = 16;
/// Lock shards of a table of counters; a power of two.
pub const METRIC_SHARDS: usize = 16;
/// The seats that the priority levels share on one member, as in kube-apiserver.
pub const SEATS: usize = 600;
/// Further seats for requests that match no flow schema.
pub const UNCLASSIFIED_SEATS: usize = 50;
/// A list takes one seat for this many objects, up to `REQUEST_SEATS_MAX`.
pub const LIST_OBJECTS_PER_SEAT: usize = 100;
/// The most seats that one request takes.
pub const REQUEST_SEATS_MAX: usize = 10;
/// Requests that wait without a seat for their body or for another server, shared fairly between
/// clients.
pub const UNSEATED_REQUESTS_MAX: usize = 400;
/// How long a request that cannot be queued waits for its 429.
pub const REJECTION_DELAY: Duration = Duration::from_millis(500);
/// Timeout of a call to a conversion webhook, as in Kubernetes.
pub const CONVERSION_TIMEOUT: Duration = Duration::from_secs(30);
/// Objects in one ConversionReview, and the size after which it takes no further object.
pub const CONVERSION_OBJECTS_MAX: usize = 500;
pub const CONVERSION_BYTES_MAX: usize = 512 * 1024;
/// Reviews of stored objects that are open or wait, for one conversion webhook. They outlive their
/// requests.
pub const CONVERSION_CALLS_MAX: usize = 256;
/// Each client may have this many, whatever the others have.
pub const CONVERSION_CALLS_RESERVED: usize = 8;
/// Size of the cached results of all conversion webhooks.
pub const CONVERTED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Size of an `Audit-ID` or a `Kubectl-Session` supplied by the client.
pub const AUDIT_ID_BYTES_MAX: usize = 64;
/// Size of a body in an audit event. A larger body is omitted and the event is marked as truncated.
pub const AUDIT_OBJECT_BYTES_MAX: usize = 256 * 1024;
/// Timeout for the response headers of a proxied pod.
pub const PROXY_RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Links in longer HTML tags of a proxied page are not rewritten.
pub const TAG_BYTES_MAX: usize = 64 * 1024;
/// Compressed bytes of a proxied page that are decompressed in one step.
pub const GZIP_CHUNK_BYTES: usize = 4 * 1024;
/// Ports of one port-forward over WebSocket channels.
pub const FORWARD_PORTS_MAX: usize = 127;
/// The input of an exec or a port-forward travels to its pod in pieces of at most this size,
/// however long the client's message is. Go's clients write pieces of this size.
pub const INPUT_PIECE_BYTES: usize = 32 * 1024;
/// The pieces that wait for one connection of a port-forward, before they delay its other ones.
pub const FORWARD_QUEUE_MAX: usize = 64;
/// The frames that wait for the client of an exec or a port-forward.
pub const CLIENT_QUEUE_MAX: usize = 8;
/// Time for a SPDY client to open the streams of an exec or attach, as in Kubernetes.
pub const STREAMS_WAIT_MAX: Duration = Duration::from_secs(30);
/// Time for a client to close its side after its exec or its forwarded connection has ended.
pub const STREAMS_LINGER: Duration = Duration::from_secs(5);
/// Buffer size for an incomplete terminal resize message.
pub const RESIZE_BYTES_MAX: usize = 4 * 1024;

/// The costly expressions that run at once, each on a blocking thread; also the large requests.
pub const WORKER_THREADS_MAX: usize = 8;
/// The queues over which the clients that wait for such a thread are spread.
pub const WORKER_QUEUES: usize = 61;
/// The threads that the clients of one queue can have.
pub const WORKER_THREADS_PER_QUEUE: usize = 2;
/// Open requests of one member to one aggregated API server, shared fairly between clients. Each
/// needs a stream of a node's session, which has 192.
pub const AGGREGATED_REQUESTS_MAX: usize = 64;
/// The same for watches.
pub const AGGREGATED_WATCHES_MAX: usize = 2_048;
/// The watches on one HTTP/2 connection (RFC 9113, section 6.5.2), and the unread bytes of each.
pub const WATCHES_A_CONNECTION: u32 = 100;
pub const WATCH_WINDOW_BYTES: u32 = 64 << 10;
/// The pause between two searches for garbage among aggregated objects, and the objects on one
/// page.
pub const AGGREGATED_GARBAGE_PAUSE: Duration = Duration::from_secs(10);
pub const AGGREGATED_PAGE_ITEMS: usize = 100;
/// The objects of one aggregated resource that the garbage collector reads.
pub const AGGREGATED_OBJECTS_MAX: usize = 100_000;
/// The last changes of a deleted owner that are searched for the finalizer `orphan`.
pub const OWNER_CHANGES_MAX: usize = 64;
/// The upgraded connections to one server, and its watches over HTTP/1.1 if it runs in pods. Those
/// of three members leave streams for calls.
pub const AGGREGATED_STREAMS_MAX: usize = 48;
/// The same for the calls of autoscalers and of terminating namespaces. Further ones wait.
pub const AGGREGATED_OWN_CALLS_MAX: usize = 16;
/// Timeout of a member's own call to such a server, as in Kubernetes' check of discovery. It also
/// applies to an autoscaler's custom and external metrics.
pub const AGGREGATED_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Size of the response to such a call.
pub const AGGREGATED_DOCUMENT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Values in a discovery or OpenAPI document of such a server.
pub const AGGREGATED_DOCUMENT_VALUES_MAX: usize = 400_000;
/// The memory of such a document when it is decoded. It may describe many kinds, so it gets twice
/// as much as an object.
pub const AGGREGATED_DECODED_BYTES_MAX: usize = 2 * model::limits::DECODED_DOCUMENT_BYTES_MAX;
/// How much of such a server's error message a condition shows.
pub const AGGREGATED_ERROR_BYTES_MAX: usize = 256;
/// The pause between two checks of a server, or two attempts to empty a namespace. It doubles with
/// each failure. A healthy server is checked after the longest pause.
pub const AGGREGATED_PAUSE_MIN: Duration = Duration::from_secs(1);
pub const AGGREGATED_PAUSE_MAX: Duration = Duration::from_secs(30);
/// The requests of one check, and the time after which the next starts unless one has succeeded.
pub const AGGREGATED_CHECK_ATTEMPTS: u32 = 3;
pub const AGGREGATED_CHECK_STAGGER: Duration = Duration::from_millis(250);
/// Namespaces whose objects are deleted from aggregated API servers at the same time.
pub const AGGREGATED_DELETIONS_MAX: usize = 8;
/// In a webhook's patch with more operations, the one that fails is not searched for.
pub const NAMED_OPERATIONS_MAX: usize = 256;
/// How long the write of a Secret waits for the encryption key.
pub const KEY_WAIT_MAX: Duration = Duration::from_secs(5);
/// How often it looks whether the cluster has got its first key.
pub const KEY_POLL: Duration = Duration::from_millis(20);
/// Decrypted Secrets that stay in memory although no request uses them.
pub const OPENED_SECRETS_KEPT: usize = 16;

/// The time for which an explanation tries its repair. A webhook may not answer.
pub const REPAIR_TRIAL_MAX: Duration = Duration::from_secs(2);
/// How often a transaction is planned and staged again after one of its objects has changed.
pub const TRANSACTION_ATTEMPTS: usize = 16;
/// The bytes of the objects that a transaction reads and writes.
pub const TRANSACTION_BYTES_MAX: usize = 48 << 20;

/// Bytes of the request bodies that a member holds, and of the responses that clients have not read
/// yet, shared fairly between clients. Beyond that, the client with the most loses connections.
pub const BUFFERED_BYTES_MAX: usize = 512 << 20;
/// How much of an upgraded connection's input counts as buffered: the largest frame of SPDY that
/// is read whole. So 512 streams may have uploaded that much.
pub const UPGRADED_BYTES_CHARGED: u64 = 1 << 20;
/// Smaller pieces of a response are not counted, unless they are tiny.
pub const CHARGED_BYTES_MIN: usize = 1024;
/// A piece below this size counts as `QUEUED_PIECE_BYTES`, which is about the memory of its entry
/// in the send queue of HTTP/2. No watch event is that small.
pub const TINY_PIECE_BYTES: usize = 64;
pub const QUEUED_PIECE_BYTES: usize = 512;
/// Bytes of the answers of all webhooks and aggregated API servers that are being read, shared
/// fairly between these servers. Beyond that, calls to the server with the most fail.
pub const EXTENSION_ANSWERS_BYTES_MAX: usize = 256 << 20;
/// The same for the answers of one token webhook or OIDC issuer.
pub const OUTBOUND_ANSWERS_BYTES_MAX: usize = 32 << 20;
/// A request whose decoded objects need more memory than this runs on a worker thread.
pub const INLINE_DECODED_BYTES_MAX: usize = 512 << 10;
/// That memory for all such requests, and for those of one queue. Further ones wait.
pub const DECODED_BYTES_MAX: usize = 512 << 20;
pub const DECODED_BYTES_PER_QUEUE: usize = 128 << 20;
/// The metrics of deleted kinds are dropped at each scrape, and after this many new series.
pub const NEW_SERIES_MAX: u64 = 256;

/// The pause before the first message of an exec or attach with WebSocket protocol 5. Older
/// versions of client-go read before they have created their streams, and discard what comes early.
pub(crate) const CLIENT_GO_STREAMS_DELAY: Duration = Duration::from_millis(50);

/// The delay of a rare branch in the simulator. It lets several other writes commit first.
pub(crate) const RARE_DELAY: Duration = Duration::from_millis(200);

/// How often a connection's client certificate is counted. The usual alert looks at five minutes.
pub const CERTIFICATE_SAMPLE_PAUSE: Duration = Duration::from_secs(60);
