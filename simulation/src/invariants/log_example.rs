//! Evidence of a small, correct run. The tests of each log invariant modify it to cause a
//! violation.
use crate::evidence::log::{FinalState, LogEvidence, MemberLog, Record, Recovery};
use crate::evidence::log_calls::{
    LogCall, LogHistory, LogOperation, LogResult, LogWatch, ObservedState, ReadResult,
};
use crate::harness::log_client::{RESOURCE, body, command};
use crate::world::clock::Timed;
use crate::world::trace::Node;
use model::command::{Change, CommandId, Condition, Entry, Write};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use store::watch::{Batch, WatchFilter};

pub(crate) fn evidence() -> LogEvidence {
    let key = Key::new(RESOURCE, "b", "k1");
    let mut records = vec![Record { index: 1, term: 1, entry: None }];
    let conditions = [Condition::Absent, Condition::Revision(Revision(1)), Condition::Exists];
    for (number, condition) in (2..).zip(conditions) {
        let id = CommandId(u128::from(number));
        let write = Write { key: key.clone(), condition, change: Change::Put(body(&key, id)) };
        let commands = vec![command(Node(101), id, vec![write])];
        let entry = Entry::new(Millis(1_000 + number), 1, commands);
        records.push(Record { index: number, term: 1, entry: Some(entry) });
    }
    let logs = (1..=3)
        .map(|member| MemberLog { member: Node(member), records: records.clone() })
        .collect();
    let mut evidence = LogEvidence { logs, ..LogEvidence::default() };
    evidence.fold();
    evidence.history = history(&evidence, &records, &key);
    let last = evidence.reference.at(4);
    let members = (1..=3).map(|member| FinalState {
        member: Node(member),
        index: 4,
        revision: last.revision().0,
        hash: last.hash(),
        unhealthy_reason: None,
    });
    evidence.recovery =
        Recovery { leader: true, wrote: true, failing_since: 200, members: members.collect() };
    evidence
}

fn history(evidence: &LogEvidence, records: &[Record], key: &Key) -> LogHistory {
    let mut history = LogHistory::default();
    let mut time = 0;
    for record in records {
        let Some(entry) = &record.entry else { continue };
        let command = entry.commands[0].clone();
        let result = LogResult::Outcome(evidence.reference.commands[&command.id][0].1.clone());
        time += 10;
        history.calls.push(LogCall {
            client: Node(101),
            begin: time,
            end: Some(time + 5),
            operation: LogOperation::Write(command),
            result,
        });
    }
    let view = evidence.reference.at(4);
    let object = view.get_key(key).cloned();
    let found = ReadResult { index: 4, revision: view.revision(), hash: view.hash(), object };
    history.calls.push(LogCall {
        client: Node(102),
        begin: 100,
        end: Some(110),
        operation: LogOperation::Read(key.clone()),
        result: LogResult::Read(found),
    });
    for (member, index) in [(1, 3), (2, 3), (1, 4)] {
        let view = evidence.reference.at(index);
        let revision = view.revision();
        let hash = view.hash();
        history.observe(ObservedState {
            time: 1,
            member: Node(member),
            life: 0,
            index,
            revision,
            hash,
        });
    }
    let batch = Batch { events: evidence.reference.events.clone(), through: Revision(3) };
    history.watches.push(LogWatch {
        client: Node(201),
        interest: WatchFilter::default(),
        from: Revision(0),
        batches: vec![Timed { time: 40, value: batch }],
        connections: 1,
    });
    history
}
