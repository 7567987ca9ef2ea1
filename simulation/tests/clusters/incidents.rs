//! `why` finds the one harmful change among harmless ones, in a simulated cluster.
use debugger::why::answer::{Explanation, Suspect, Verdict};
use model::watch_event::EventType;
use serde::Deserialize;
use simulation::{Capture, Scenario, ScenarioFile, in_fresh_thread};

/// About three incidents.
const SCENARIO: &str = "members 1\nnodes 1\nfor 280s\nclients 1 incidents\nclient-pause 10ms\n\
    runtime pull 50ms call 5ms failing 0 crashing 0\nsessions simulated\nkeep all\nfaults none";

#[derive(Deserialize)]
struct Incident {
    harm: String,
    /// The revision of the harmful change, unless it is a deletion.
    guilty: Option<u64>,
    /// The harmless changes that a container may have read.
    read: Vec<u64>,
    answer: Explanation,
    /// After further changes that nothing reads.
    again: Explanation,
    repaired: Explanation,
}

impl Incident {
    fn is_guilty(&self, suspect: &Suspect) -> bool {
        let change = &suspect.change;
        self.guilty.map_or(change.text.contains(&self.harm), |guilty| guilty == change.revision.0)
    }

    /// Returns whether it is solved, or the rule that an answer breaks.
    fn judge(&self) -> Result<bool, &'static str> {
        let Explanation { suspects, verdict, repair, episode, .. } = &self.answer;
        let revisions = |all: &[Suspect]| Vec::from_iter(all.iter().map(|it| it.change.revision));
        if revisions(suspects) != revisions(&self.again.suspects) {
            return Err("unread changes have altered the suspects");
        }
        let commands = repair.iter().flat_map(|repair| &repair.commands);
        let reversals = commands.filter(|command| command.starts_with("rutter ")).count();
        let tied: Vec<_> = suspects.iter().filter(|suspect| suspect.tied).collect();
        let may_be_tied =
            |it: &&Suspect| self.is_guilty(it) || self.read.contains(&it.change.revision.0);
        let is_right = match verdict {
            Verdict::Confirmed => self.is_guilty(&suspects[0]) && reversals == 1,
            Verdict::Tie => {
                tied.iter().any(|it| self.is_guilty(it)) && tied.iter().all(may_be_tied)
            }
            _ if reversals == 0 => return Ok(false),
            _ => false,
        };
        if !is_right {
            return Err("the repair takes back a harmless change");
        }
        if episode.as_ref().is_none_or(|it| it.since.revision < suspects[0].change.revision) {
            return Err("the cause is later than the problem");
        }
        Ok(self.repaired.healthy)
    }
}

fn incidents(seed: u64) -> Vec<Incident> {
    let settings = ScenarioFile::read(SCENARIO).expect("the scenario is valid");
    let run = in_fresh_thread(&Scenario::drawn(seed, &settings), Capture::default());
    assert!(run.violations.is_empty(), "seed {seed}: {:?}", run.violations);
    let events = run.evidence.commands.iter().flat_map(|command| &command.changes);
    let records =
        events.filter(|it| it.event_type == EventType::Added && &*it.object.key.name == "incident");
    let mut all = Vec::new();
    for record in records.map(|event| event.object.value_at(&["data", "record"])) {
        let text = record.as_str().expect("a text");
        let incident: Incident = serde_json::from_str(text).expect("each question is answered");
        if incident.judge() != Ok(true) {
            println!("seed {seed}: {:?}: {text}", incident.judge());
        }
        all.push(incident);
    }
    all
}

/// `RUTTER_INCIDENT_SEEDS=FIRST..LAST` chooses other runs.
#[test]
fn generated_incidents_are_solved_and_no_harmless_change_is_blamed() {
    let seeds = std::env::var("RUTTER_INCIDENT_SEEDS").unwrap_or("1..5".into());
    let ends: Vec<u64> = seeds.split("..").map(|end| end.parse().expect("a number")).collect();
    let all: Vec<_> = (ends[0]..=ends[1]).flat_map(incidents).collect();
    let solved = all.iter().filter(|incident| incident.judge() == Ok(true)).count();
    let ties = all.iter().filter(|incident| incident.answer.verdict == Verdict::Tie).count();
    println!("{solved} of {} incidents are solved; {ties} answers are ties", all.len());
    assert!(all.iter().all(|incident| incident.judge().is_ok()));
    assert!(solved > 0 && solved * 100 >= all.len() * 95);
}
