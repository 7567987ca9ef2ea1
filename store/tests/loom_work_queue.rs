//! Checks every interleaving of the work queue's producers and its worker. With `--cfg weakened`
//! the worker registers its waker too late, and the model must fail. tools/scripts/loom runs it.

mod sleeper;

use loom::thread;
use sleeper::wait_for;
use std::pin::pin;
use std::sync::Arc;
use store::work_queue::WorkQueue;

#[test]
fn each_item_is_processed_once_and_no_wake_up_is_lost() {
    loom::model(|| {
        let queue = Arc::new(WorkQueue::default());
        let worker = {
            let queue = queue.clone();
            thread::spawn(move || {
                let mut done = Vec::new();
                loop {
                    let mut next = pin!(queue.next());
                    let batch = wait_for(|context| next.as_mut().poll(context));
                    if batch.is_empty() {
                        return done;
                    }
                    done.extend(batch);
                }
            })
        };
        let other = {
            let queue = queue.clone();
            thread::spawn(move || queue.push(2).expect("it has not failed"))
        };
        queue.push(1).expect("it has not failed");
        other.join().expect("the item was queued");
        queue.close();
        let mut done = worker.join().expect("it ends");
        done.sort_unstable();
        assert_eq!(done, [1, 2]);
    });
}
