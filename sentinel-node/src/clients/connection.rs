//! Serves one client connection: decodes requests, dispatches them, and writes the replies in batches.
//!
//! Reading stops while replies are unsent, so the output buffer holds at most one reply beyond [`FLUSH_BYTES`].
//! Events wait in a queue from the pub/sub hub, and a subscriber that falls too far behind is disconnected.

mod paused;
mod reading;

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::{Buf as _, Bytes, BytesMut};
use sentinel_core::commit::Author;
use sentinel_proto::reply::{ErrorReply, pubsub};
use sentinel_proto::resp::{Frame, Limits, Protocol, ProtocolError, RequestDecoder, encode};
use tokio::io::{AsyncWrite as _, AsyncWriteExt as _};
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use crate::config::{BufferLimits, OutputLimit};
use crate::net::stream::{Endpoint, Stream, close_after_input};
use crate::pubsub::{Backlog, Delivery, Published, Subscription, replayed};

use self::reading::read;
use super::context::Context;
use super::deferred;
use super::dispatch::{Action, SubscribeKind, dispatch, is_peer};
use super::outside::Side;
use super::pool;
use super::session::{ReplyMode, Session};
use super::sockets::close_tls;
use crate::client_table::{ClientInfo, Labels};

/// How often the soft output limit is checked while a write is blocked.
const SOFT_LIMIT_CHECK: Duration = Duration::from_millis(250);
/// Replies are flushed when they reach this size, or when no complete request is left.
const FLUSH_BYTES: usize = 64 * 1024;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// Why a connection ends.
enum End {
    /// Either side closed it.
    Closed,
    /// It becomes a peer connection.
    Upgrade {
        version: u32,
        cluster_id: String,
        auth: Vec<Bytes>,
    },
}

struct Connection {
    context: Arc<Context>,
    stream: Stream,
    info: Arc<ClientInfo>,
    session: Session,
    decoder: RequestDecoder,
    input: BytesMut,
    output: BytesMut,
    deliveries: Option<mpsc::UnboundedReceiver<Delivery>>,
    /// `maxclients` is reached: only `SENTINEL PEER` is served.
    peer_only: bool,
    /// The client may still be sending a request that was answered with an error.
    has_rejected_input: bool,
}

/// Serves a connection that the caller has already counted in `connected`. `peer_only` means that it exceeds `maxclients`.
pub(super) async fn serve(context: Arc<Context>, stream: Stream, addr: Endpoint, peer_only: bool) {
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let close = context.stop.child_token();
    let now = context.clock.mono();
    let info = Arc::new(ClientInfo {
        id,
        fd: stream.descriptor(),
        blocked: AtomicBool::new(false),
        query_bytes: AtomicUsize::new(0),
        capacities: [const { AtomicUsize::new(0) }; 2],
        backlog: Arc::new(Backlog::new(context.settings.limits.pubsub)),
        laddr: stream.local_end().unwrap_or_else(|| addr.clone()),
        addr,
        since: now,
        last_request: AtomicU64::new(now.0),
        resp3: AtomicBool::new(false),
        channels: AtomicUsize::new(0),
        patterns: AtomicUsize::new(0),
        labels: ArcSwap::from_pointee(Labels::default()),
        recheck: Notify::new(),
        close: close.clone(),
    });
    context.clients.add(Arc::clone(&info));
    let mut session = Session::new(id, &context.acl);
    if matches!(info.laddr, Endpoint::Ip(local) if Some(local.port()) == context.settings.outside_port) {
        session.side = Side::Outside;
    }
    let mut connection = Connection {
        decoder: RequestDecoder::new(limits(&context.settings.limits), session.is_authenticated()),
        session,
        input: BytesMut::new(),
        output: BytesMut::new(),
        deliveries: None,
        peer_only,
        has_rejected_input: false,
        context,
        stream,
        info,
    };
    let end = connection.run(&close).await;
    if connection.has_rejected_input {
        Box::pin(close.run_until_cancelled(close_after_input(&mut connection.stream))).await;
    } else if matches!(end, End::Closed) {
        close_tls(&mut connection.stream).await;
    }
    connection.finish(end);
}

impl Connection {
    fn finish(self, end: End) {
        let context = self.context;
        if self.deliveries.is_some() {
            context.hub.detach(self.info.id);
        }
        context.clients.remove(self.info.id);
        context.view.holds.forget(self.info.id);
        context.view.replica_users.forget(self.info.id);
        context.counters.connected.fetch_sub(1, Ordering::Relaxed);
        if self.session.labels.tracking.is_on() {
            context.counters.tracking.fetch_sub(1, Ordering::Relaxed);
        }
        if self.info.backlog.has_overflowed() {
            let line = self.info.line(context.clock.mono());
            tracing::warn!(
                "Client {line} scheduled to be closed ASAP for overcoming of output buffer limits."
            );
        }
        if let End::Upgrade {
            version,
            cluster_id,
            auth,
        } = end
        {
            context
                .peers
                .accept(self.stream, self.input, version, cluster_id, auth);
        }
    }

    async fn run(&mut self, close: &CancellationToken) -> End {
        let closed = close.clone().cancelled_owned();
        tokio::pin!(closed);
        loop {
            let idle = sleep_or_pend(self.idle_timeout());
            tokio::select! {
                biased;
                () = &mut closed => return End::Closed,
                delivery = next_delivery(&mut self.deliveries) => self.deliver(delivery),
                () = self.info.recheck.notified(), if self.deliveries.is_some() => {
                    if !self.session.refresh(&self.context.acl) || !self.session.may_listen() {
                        return End::Closed;
                    }
                }
                count = read(&mut self.stream, &mut self.input) => match count {
                    Ok(count @ 1..) => match self.process(count, close).await {
                        Ok(None) => {}
                        Ok(Some(end)) => return end,
                        Err(()) => {
                            let _ = self.flush(close).await;
                            return End::Closed;
                        }
                    },
                    _ => return End::Closed,
                },
                () = idle => {
                    if self.peer_only {
                        self.refuse_client();
                        let _ = self.flush(close).await;
                    }
                    return End::Closed;
                }
            }
            if self.flush(close).await.is_err() {
                return End::Closed;
            }
            self.release_buffers();
        }
    }

    /// The idle timeout. The `timeout` directive does not apply to subscribers.
    fn idle_timeout(&self) -> Option<Duration> {
        let timeout_s = self.context.settings.timeout_s;
        if self.peer_only {
            Some(crate::deadlines::CONNECT)
        } else if timeout_s == 0 || self.deliveries.is_some() {
            None
        } else {
            Some(Duration::from_secs(u64::from(timeout_s)))
        }
    }

    fn refuse_client(&mut self) {
        let rejected = &self.context.counters.rejected;
        rejected.fetch_add(1, Ordering::Relaxed);
        self.start_output();
        self.write(&ErrorReply::max_clients().into());
    }

    /// Returns empty buffers to the pool, so that an idle connection holds none.
    fn release_buffers(&mut self) {
        if self.input.is_empty() && self.input.capacity() > 0 {
            pool::give_back(std::mem::take(&mut self.input));
        }
        if self.output.is_empty() && self.output.capacity() > 0 {
            pool::give_back(std::mem::take(&mut self.output));
        }
        self.publish_usage();
    }

    /// Publishes the buffer sizes for `CLIENT LIST`.
    fn publish_usage(&self) {
        let [input, output] = &self.info.capacities;
        input.store(self.input.capacity(), Ordering::Relaxed);
        output.store(self.output.capacity(), Ordering::Relaxed);
        self.info.query_bytes.store(self.input.len(), Ordering::Relaxed);
    }

    fn query_limit(&self) -> usize {
        usize::try_from(self.context.settings.limits.query).unwrap_or(usize::MAX)
    }

    /// Answers with an error before the connection is closed.
    fn reject_input(&mut self, error: ProtocolError) {
        self.write(&ErrorReply::from(error).into());
        (self.input, self.has_rejected_input) = (BytesMut::new(), true);
    }

    fn too_much_input<T>(&mut self) -> Result<T, ()> {
        self.reject_input(ProtocolError::TotalTooBig);
        self.context.counters.query_limit.fetch_add(1, Ordering::Relaxed);
        let line = self.info.line(self.context.clock.mono());
        tracing::warn!("Closing client that reached max query buffer length: {line}");
        Err(())
    }

    /// Answers every complete request after `count` new bytes have arrived. `Err` means flush the output, then close.
    async fn process(&mut self, count: usize, close: &CancellationToken) -> Result<Option<End>, ()> {
        let now = self.context.clock.mono();
        self.info.last_request.store(now.0, Ordering::Relaxed);
        self.start_output();
        let bytes = u64::try_from(count).unwrap_or(0);
        let mut answered = 0u64;
        let result = loop {
            if self.output.len() >= FLUSH_BYTES {
                self.flush(close).await?;
            }
            match self.decoder.decode(&mut self.input) {
                Ok(Some(words)) => {
                    answered = answered.saturating_add(1);
                    match self.answer(words, close).await {
                        Ok(None) => {}
                        other => break other,
                    }
                }
                Ok(None) => break Ok(None),
                Err(ProtocolError::TotalTooBig) => break self.too_much_input(),
                Err(error) => {
                    let counters = &self.context.counters;
                    counters.protocol_errors.fetch_add(1, Ordering::Relaxed);
                    self.reject_input(error);
                    break Err(());
                }
            }
        };
        let counters = &self.context.counters;
        counters.commands.fetch_add(answered, Ordering::Relaxed);
        counters.input_bytes.fetch_add(bytes, Ordering::Relaxed);
        counters.reads.fetch_add(1, Ordering::Relaxed);
        result
    }

    async fn answer(&mut self, words: Vec<Bytes>, close: &CancellationToken) -> Result<Option<End>, ()> {
        if self.peer_only && !is_peer(&words) {
            self.refuse_client();
            return Err(());
        }
        if self.context.pause.may_be_active() {
            Box::pin(self.wait_while_paused(&words, close)).await?;
            self.start_output();
        }
        let action = dispatch(&self.context, &mut self.session, &words);
        self.decoder.set_authenticated(self.session.is_authenticated());
        self.publish_labels();

        match action {
            Action::Reply(frame) => self.reply(&frame),
            // Boxed, so that a connection does not carry the space for the largest deferred request.
            other => return Box::pin(self.act(other, close)).await,
        }
        Ok(None)
    }

    async fn act(&mut self, action: Action, close: &CancellationToken) -> Result<Option<End>, ()> {
        match action {
            Action::Reply(frame) => self.reply(&frame),
            Action::Silent => {}
            Action::Subscribe(kind, names) => {
                self.subscribe(kind, names);
                self.end_skip();
            }
            Action::Unsubscribe(kind, names) => {
                self.unsubscribe(kind, names);
                self.end_skip();
            }
            Action::Control(operation) => {
                let run = deferred::run(&self.context, self.author(), operation);
                let frame = await_reply(run, close).await?;
                self.reply(&frame);
            }
            Action::Hold(master, drained) => {
                let frame = await_reply(
                    deferred::hold(&self.context, self.info.id, &master, drained),
                    close,
                )
                .await?;
                self.reply(&frame);
            }
            Action::Track(request) => {
                let frame = deferred::track(&self.context, &mut self.session, &request).await;
                self.publish_labels();
                self.reply(&frame);
            }
            Action::Clients(operation) => {
                self.publish_usage();
                let (frame, close_self) = deferred::clients(&self.context, &self.info, operation).await;
                self.reply(&frame);
                if close_self {
                    return Err(());
                }
            }
            Action::Refused(refusal) => self.refuse(*refusal),
            Action::Acl(operation) => {
                let frame = super::acl::run(&self.context, self.session.id, operation).await;
                self.reply(&frame);
                if !self.session.refresh(&self.context.acl) || !self.session.may_listen() {
                    return Err(());
                }
            }
            Action::Close => return Err(()),
            Action::Shutdown => {
                self.context.stop.cancel();
                return Ok(Some(End::Closed));
            }
            Action::Upgrade {
                version,
                cluster_id,
                auth,
            } => {
                self.flush(close).await?;
                return Ok(Some(End::Upgrade {
                    version,
                    cluster_id,
                    auth,
                }));
            }
        }
        Ok(None)
    }

    fn refuse(&mut self, refusal: super::acl::Refusal) {
        super::acl::count(&self.context, refusal.denial.reason);
        let client = self.info.line(self.context.clock.mono()).to_string();
        self.context.acl.log_denial(refusal.denial, client);
        self.reply(&refusal.reply.into());
    }

    /// Identifies this client for the audit log.
    fn author(&self) -> Author {
        let labels = &self.session.labels;
        Author {
            name: labels.user.clone(),
            role: String::new(),
            address: self.info.addr.to_string(),
            request: labels.command.replace('|', " ").to_ascii_uppercase(),
        }
    }

    /// Publishes changed labels and the protocol version to the client table.
    fn publish_labels(&mut self) {
        if std::mem::take(&mut self.session.labels_changed) {
            self.info.labels.store(Arc::new(self.session.labels.clone()));
            let resp3 = self.session.protocol == Protocol::Resp3;
            self.info.resp3.store(resp3, Ordering::Relaxed);
        }
    }

    fn start_output(&mut self) {
        if self.output.capacity() == 0 {
            self.output = pool::take();
        }
    }

    /// Buffers a reply, unless `CLIENT REPLY` suppresses it.
    fn reply(&mut self, frame: &Frame) {
        match self.session.reply_mode {
            ReplyMode::On => self.write(frame),
            ReplyMode::Off => {}
            ReplyMode::Skip => self.session.reply_mode = ReplyMode::On,
        }
    }

    /// Ends a `CLIENT REPLY SKIP` after a subscription command, whose confirmations are always sent.
    fn end_skip(&mut self) {
        if self.session.reply_mode == ReplyMode::Skip {
            self.session.reply_mode = ReplyMode::On;
        }
    }

    fn write(&mut self, frame: &Frame) {
        if matches!(frame, Frame::Error(_)) {
            self.context.counters.errors.fetch_add(1, Ordering::Relaxed);
        }
        encode(frame, self.session.protocol, &mut self.output);
    }

    fn subscribe(&mut self, kind: SubscribeKind, names: Vec<Bytes>) {
        if self.deliveries.is_none() {
            let (backlog, close) = (Arc::clone(&self.info.backlog), self.info.close.clone());
            let queue = self.context.hub.attach(self.info.id, backlog, close);
            self.deliveries = Some(queue);
        }
        for name in names {
            // Copy the name, so that it does not keep a large input buffer alive.
            let name = Bytes::copy_from_slice(&name);
            let change = match kind {
                SubscribeKind::Channel => {
                    self.session.channels.insert(name.clone());
                    Subscription::Channel(name.clone())
                }
                SubscribeKind::Pattern => {
                    self.session.patterns.insert(name.clone());
                    Subscription::Pattern(name.clone())
                }
            };
            self.context.hub.change(self.info.id, change.clone());
            let reply_kind = match kind {
                SubscribeKind::Channel => pubsub::Change::Subscribe,
                SubscribeKind::Pattern => pubsub::Change::Psubscribe,
            };
            self.write(&pubsub::confirmation(
                reply_kind,
                Some(name),
                self.session.subscriptions(),
            ));
            if self.context.settings.replay_switch {
                self.replay(&change);
            }
        }
        self.count_subscriptions();
    }

    /// Sends each master's last `+switch-master` event, if the new subscription matches it.
    fn replay(&mut self, subscription: &Subscription) {
        let (state, now) = (self.context.view.state.load(), self.context.clock.wall());
        let pattern = match subscription {
            Subscription::Pattern(pattern) => Some(pattern),
            _ => None,
        };
        for event in replayed(subscription, &state, now) {
            self.write_event(&event, pattern);
        }
    }

    fn write_event(&mut self, event: &Published, pattern: Option<&Bytes>) {
        let Session { side, protocol, .. } = self.session;
        if side == Side::Inside {
            event.encode(pattern, protocol, &mut self.output);
        } else if let Some(event) = side.addresses(&self.context).event(event) {
            event.encode(pattern, protocol, &mut self.output);
        }
    }

    fn unsubscribe(&mut self, kind: SubscribeKind, names: Vec<Bytes>) {
        let reply_kind = match kind {
            SubscribeKind::Channel => pubsub::Change::Unsubscribe,
            SubscribeKind::Pattern => pubsub::Change::Punsubscribe,
        };
        let all = match kind {
            SubscribeKind::Channel => &self.session.channels,
            SubscribeKind::Pattern => &self.session.patterns,
        };
        let names = if names.is_empty() {
            all.iter().cloned().collect()
        } else {
            names
        };
        if names.is_empty() {
            let count = self.session.subscriptions();
            self.write(&pubsub::confirmation(reply_kind, None, count));
        }
        for name in names {
            let change = match kind {
                SubscribeKind::Channel => {
                    self.session.channels.remove(&name);
                    Subscription::RemoveChannel(name.clone())
                }
                SubscribeKind::Pattern => {
                    self.session.patterns.remove(&name);
                    Subscription::RemovePattern(name.clone())
                }
            };
            self.context.hub.change(self.info.id, change);
            self.write(&pubsub::confirmation(
                reply_kind,
                Some(name),
                self.session.subscriptions(),
            ));
        }
        self.count_subscriptions();
    }

    fn count_subscriptions(&mut self) {
        let (channels, patterns) = (self.session.channels.len(), self.session.patterns.len());
        self.info.channels.store(channels, Ordering::Relaxed);
        self.info.patterns.store(patterns, Ordering::Relaxed);
        if self.session.subscriptions() > 0 {
            return;
        }
        if let Some(mut queue) = self.deliveries.take() {
            self.context.hub.detach(self.info.id);
            // Discard the undelivered events.
            queue.close();
            while let Ok(delivery) = queue.try_recv() {
                self.info.backlog.take(delivery.bytes());
            }
        }
    }

    /// Buffers `delivery` and further queued events, up to `FLUSH_BYTES`.
    fn deliver(&mut self, delivery: Option<Delivery>) {
        self.start_output();
        let mut next = delivery;
        while let Some(delivery) = next {
            self.info.backlog.take(delivery.bytes());
            let Delivery { event, pattern } = delivery;
            self.write_event(&event, pattern.as_ref());
            if self.output.len() >= FLUSH_BYTES {
                break;
            }
            next = self.deliveries.as_mut().and_then(|queue| queue.try_recv().ok());
        }
    }

    /// Sends the buffered output. `Err` means that the connection is lost or must be closed.
    async fn flush(&mut self, close: &CancellationToken) -> Result<(), ()> {
        if self.output.is_empty() {
            return Ok(());
        }
        let bytes = u64::try_from(self.output.len()).unwrap_or(0);
        self.check_backlog()?;
        let check = (self.output_limit().soft != 0).then_some(SOFT_LIMIT_CHECK);
        while !self.output.is_empty() {
            let timeout = self.idle_timeout();
            let (stream, output) = (&mut self.stream, &self.output);
            let count = tokio::select! {
                biased;
                written = write(stream, output) => written.map_err(|_| ())?,
                () = close.cancelled() => return Err(()),
                () = sleep_or_pend(timeout) => return Err(()),
                () = sleep_or_pend(check) => 0,
            };
            self.output.advance(count);
            if count == 0 {
                self.check_backlog()?;
            }
        }
        if self.stream.needs_flush() {
            let timeout = self.idle_timeout();
            tokio::select! {
                biased;
                flushed = self.stream.flush() => flushed.map_err(|_| ())?,
                () = close.cancelled() => return Err(()),
                () = sleep_or_pend(timeout) => return Err(()),
            }
        }
        self.context
            .counters
            .output_bytes
            .fetch_add(bytes, Ordering::Relaxed);
        self.context.counters.writes.fetch_add(1, Ordering::Relaxed);
        self.output.clear();
        self.info.backlog.set_reply_bytes(0);
        Ok(())
    }

    fn output_limit(&self) -> &OutputLimit {
        let limits = &self.context.settings.limits;
        if self.deliveries.is_some() {
            &limits.pubsub
        } else {
            &limits.normal
        }
    }

    /// Fails if the pending output exceeds the `client-output-buffer-limit` of the client's class.
    fn check_backlog(&self) -> Result<(), ()> {
        self.info.backlog.set_reply_bytes(self.output.len());
        let limit = self.output_limit();
        if limit.hard == 0 && limit.soft == 0 {
            return Ok(());
        }
        if self.info.backlog.exceeds(limit, self.context.clock.mono()) {
            let counter = &self.context.counters.output_limit;
            counter.fetch_add(1, Ordering::Relaxed);
            return Err(());
        }
        Ok(())
    }
}

/// Awaits a deferred reply, up to the request deadline. `Err` means that the connection must be closed.
async fn await_reply(work: impl Future<Output = Frame>, close: &CancellationToken) -> Result<Frame, ()> {
    let work = tokio::time::timeout(crate::deadlines::REQUEST, work);
    let frame = close.run_until_cancelled(work).await.ok_or(())?;
    Ok(frame.unwrap_or_else(|_| ErrorReply::outcome_unknown("no answer in time").into()))
}

/// The request limits. Sizes are configurable; counts are fixed, since a legitimate request has at most dozens of arguments.
fn limits(limits: &BufferLimits) -> Limits {
    let bytes = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
    Limits {
        max_args: 4096,
        max_bulk_bytes: bytes(limits.bulk),
        max_inline_bytes: 64 * 1024,
        max_depth: 8,
        max_total: bytes(limits.query),
    }
}

/// Writes as much as the socket accepts in one call, and at least one byte.
async fn write(stream: &mut Stream, output: &[u8]) -> std::io::Result<usize> {
    let count = poll_fn(|cx| Pin::new(&mut *stream).poll_write(cx, output)).await?;
    if count == 0 {
        return Err(std::io::ErrorKind::WriteZero.into());
    }
    Ok(count)
}

/// Waits for a subscriber's next event. Never completes for other clients.
async fn next_delivery(deliveries: &mut Option<mpsc::UnboundedReceiver<Delivery>>) -> Option<Delivery> {
    match deliveries {
        // `None` means that the hub dropped this subscriber. It also cancels `close`, which ends the connection.
        Some(queue) => match queue.recv().await {
            Some(delivery) => Some(delivery),
            None => pending().await,
        },
        None => pending().await,
    }
}

/// Sleeps for `timeout`, or forever if it is `None`.
async fn sleep_or_pend(timeout: Option<Duration>) {
    match timeout {
        Some(timeout) => tokio::time::sleep(timeout).await,
        None => pending().await,
    }
}
