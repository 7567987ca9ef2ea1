//! `rutter mark`: gives a moment a name, and lists the names.
use crate::failure::{Failure, Output};
use crate::flags::scope::{ScopeFlags, ScopedConnection, refusal};
use crate::flags::when::When;
use crate::output::{self, field};
use debugger::moment::{MARKS, is_mark_name};
use hyper::Method;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub(crate) struct Mark {
    /// The name, such as before-upgrade. Without it, the marks of the namespace are listed.
    #[arg(value_parser = valid_name)]
    name: Option<String>,
    /// The moment: a revision, 15m, 14:02, yesterday, or a mark. Default: now.
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true, requires = "name")]
    at: Option<When>,
    /// Remove the mark.
    #[arg(long, requires = "name", conflicts_with = "at")]
    delete: bool,
    #[command(flatten)]
    scope: ScopeFlags,
}

pub(crate) async fn run(flags: &Mark, output: Output) -> Result<(), Failure> {
    let mut server = flags.scope.connect().await?;
    let maps = format!("/api/v1/namespaces/{}/configmaps", server.namespace);
    let query = format!("{maps}?fieldSelector=metadata.name%3D{MARKS}");
    let list: Value = server.call(Method::GET, &query, None).await?;
    let marks = &list["items"][0]["data"];
    let Some(name) = &flags.name else {
        print_all(marks, output);
        return Ok(());
    };
    let previous = &marks[name];
    if flags.delete && previous.is_null() {
        return Err(Failure::new(
            format!("there is no mark {name}"),
            "`rutter mark` lists the marks",
        ));
    }

    let moment = match &flags.at {
        Some(When(when)) => {
            server.call(Method::GET, &server.path(&format!("moments/{when}")), None).await?
        }
        None => list.clone(),
    };
    let revision = if flags.delete { &Value::Null } else { &moment["metadata"]["resourceVersion"] };
    write(&mut server, &maps, json!({name: revision})).await?;
    let result = json!({"name": name, "revision": revision, "previous": previous});
    output::print(output, &result, |result| {
        let revision = field(result, "revision");
        let was = field(result, "previous");
        match (flags.delete, previous.is_null()) {
            (true, _) => format!("removed the mark {name}, which was revision {was}\n"),
            (_, true) => format!("{name} is revision {revision}\n"),
            (_, false) => format!("{name} is revision {revision}, and was {was}\n"),
        }
    });
    Ok(())
}

fn print_all(marks: &Value, output: Output) {
    let mut marks: Vec<_> = marks.as_object().into_iter().flatten().collect();
    marks.sort_by_key(|(_, revision)| revision.as_str().and_then(|text| text.parse::<u64>().ok()));
    let marks: Vec<Value> =
        marks.iter().map(|(name, revision)| json!({"name": name, "revision": revision})).collect();
    output::print(output, &json!(marks), |_| {
        if marks.is_empty() {
            return "no marks; `rutter mark NAME` names the present moment\n".into();
        }
        let rows = marks.iter().map(|mark| vec![field(mark, "name"), field(mark, "revision")]);
        let header = vec!["NAME".into(), "REVISION".into()];
        output::columns(&[header].into_iter().chain(rows).collect::<Vec<_>>())
    });
}

/// Merges `data` into the ConfigMap of the marks, and creates it if it is missing.
async fn write(server: &mut ScopedConnection, maps: &str, data: Value) -> Result<(), Failure> {
    let object = json!({"metadata": {"name": MARKS}, "data": data});
    let path = format!("{maps}/{MARKS}");
    let patch = Some(object.to_string().into());
    let merge = "application/merge-patch+json";
    match server.connection.call_with(Method::PATCH, &path, patch, merge).await? {
        (..300, _) => Ok(()),
        (404, _) => server.connection.json(Method::POST, maps, Some(&object)).await.map(drop),
        (status, body) => Err(refusal(status, &body)),
    }
}

fn valid_name(name: &str) -> Result<String, &'static str> {
    let rule = "a mark starts with a letter, has only letters, digits, '-', '_' and '.', and is \
        not now or yesterday";
    is_mark_name(name).then(|| name.into()).ok_or(rule)
}
