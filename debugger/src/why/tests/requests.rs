//! The requests with which a client carries out the repair of an answer.
use super::Shop;
use crate::undo::messages::TransactionSpec;
use crate::why::answer::{Question, Verdict};

#[test]
fn each_request_is_that_of_the_repair_and_an_undone_change_is_not_confirmed() {
    let mut shop = Shop::new();
    let first = shop.set("cm/settings", "/data/MODE", "eighty");
    let second = shop.set("cm/settings", "/data/MODE", "ninety");
    shop.restart();
    shop.crash();
    let output = "fatal: bad MODE";

    let answer = shop.why_with_output("deploy/web", output);
    assert_eq!((answer.verdict, answer.suspects[0].change.revision), (Verdict::Confirmed, second));
    assert!(answer.omissions.is_empty());
    let repair = answer.repair.expect("a repair");
    let [request] = &repair.requests[..] else { panic!("the repair has one request") };
    assert_eq!(repair.commands, [format!("rutter undo -n shop {first} --force")]);
    assert_eq!(request.command, repair.commands[0]);
    let spec: TransactionSpec = serde_json::from_value(request.spec.clone()).expect("it is valid");
    assert_eq!((spec.undo.and_then(|undo| undo.revision), spec.force), (Some(first.0), true));
    assert_eq!(answer.suspects[0].request.as_ref(), Some(request));

    let omissions = shop.why("deploy/web").omissions.concat();
    assert!(omissions.contains(&format!("pod/{} could not be read", shop.newest_pod().name)));
    let at = Some(shop.cluster.view().revision().to_string());
    let past = shop.ask(&Question { at, ..Question::default() });
    assert!(past.omissions.concat().contains("is not known for a past moment"));

    for (value, has_request) in [("eighty", true), ("good", false)] {
        shop.set("cm/settings", "/data/MODE", value);
        let answer = shop.why_with_output("deploy/web", output);
        assert_eq!((answer.verdict, answer.suspects[0].confirmed), (Verdict::Likely, false));
        assert!(answer.headline.ends_with("but that change was taken back."));
        let requests = answer.repair.expect("a repair").requests;
        assert_eq!(requests.first(), has_request.then_some(request));
    }
}
