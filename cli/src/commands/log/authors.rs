//! Prints an author's accesses for `rutter log --by`, and whose changes an undo takes back.
use crate::escape::escape;
use crate::{local_time, output};
use debugger::changes::accesses::{Access, AccessList};
use debugger::changes::log::Change;
use debugger::changes::selected::Selected;
use debugger::undo::messages::TransactionStatus;

/// Returns the lines of an undo's preview about the selected changes. Only a period or a list has
/// any.
pub(crate) fn preview(status: &TransactionStatus) -> String {
    let Some(Selected { changes, more_changes, accesses }) = &status.selection else {
        return String::new();
    };
    let mut rows = vec![row(["REVISION", "TIME", "NAMESPACE", "OBJECT", "WHO", "CHANGED"])];
    for Change { origin, difference, .. } in changes {
        rows.push(row([
            &origin.revision.to_string(),
            &local_time::format(&origin.time),
            difference.namespace.as_deref().unwrap_or("-"),
            &difference.object,
            &origin.who,
            &difference.summary,
        ]));
    }

    let mut lines = vec![output::columns(&rows)];
    for (who, count) in more_changes {
        lines.push(format!("and {count} more by {}\n", escape(who)));
    }
    if let Some(list) = accesses {
        lines.push(table(&list.items));
        lines.extend(remarks(list).iter().map(|remark| format!("{}\n", escape(remark))));
    }
    lines.concat() + "\n"
}

/// Returns the accesses below a heading, or nothing if there are none.
pub(super) fn table(accesses: &[Access]) -> String {
    if accesses.is_empty() {
        return String::new();
    }
    let mut rows = vec![row(["TIME", "NAMESPACE", "OBJECT", "WHO", "ACCESS"])];
    for access in accesses {
        rows.push(row([
            &local_time::format(&access.time),
            access.namespace.as_deref().unwrap_or("-"),
            &access.object,
            &access.who,
            &local_time::localize(&access.summary),
        ]));
    }
    format!("\nAccesses, which an undo does not take back:\n{}", output::columns(&rows))
}

/// Returns the lines that say what the list lacks.
pub(super) fn remarks(list: &AccessList) -> Vec<String> {
    let incomplete = |omission: &String| {
        let omission = local_time::localize(omission);
        format!("execs, reads of Secrets and tokens may be missing: {omission}")
    };
    let mut remarks: Vec<String> = list.omissions.iter().map(incomplete).collect();
    if list.elsewhere > 0 {
        remarks
            .push("other namespaces have execs, reads of Secrets or tokens; -A adds them".into());
    }
    remarks
}

fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(String::from).into()
}
