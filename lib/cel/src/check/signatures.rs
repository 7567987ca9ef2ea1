//! Chooses the overloads of a function in `signatures.txt` that fit the types of its arguments.
use super::types::Type;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The parameters and then the result of each overload.
static OVERLOADS: LazyLock<BTreeMap<&str, Vec<Vec<Type>>>> = LazyLock::new(|| {
    let mut overloads = BTreeMap::<_, Vec<_>>::new();
    for line in include_str!("signatures.txt").lines().filter(|line| !line.starts_with('#')) {
        let mut columns = line.split(" | ").map(str::split_whitespace);
        let (Some(names), Some(words)) = (columns.next(), columns.next()) else { continue };
        let signature: Vec<_> = words.filter(|word| *word != "->").map(Type::parse).collect();
        for choice in columns.next().unwrap_or("dyn".split_whitespace()) {
            let bound = [("T", Type::parse(choice))];
            for name in names.clone() {
                let overload = signature.iter().map(|part| substitute(part, &bound)).collect();
                overloads.entry(name).or_default().push(overload);
            }
        }
    }
    overloads
});

/// Returns the parameters and the result of each overload that fits.
pub(super) fn matching(name: &str, arguments: &[&Type]) -> Vec<(&'static [Type], Type)> {
    let fit = |overload: &'static Vec<Type>| {
        let (result, parameters) = overload.split_last()?;
        let mut bound = [("A", Type::Free), ("B", Type::Free)];
        let fits = parameters.len() == arguments.len()
            && parameters.iter().zip(arguments).all(|(one, given)| bind(one, given, &mut bound));
        fits.then(|| (parameters, substitute(result, &bound)))
    };
    OVERLOADS.get(name).into_iter().flatten().filter_map(fit).collect()
}

fn bind(parameter: &Type, given: &Type, bound: &mut [(&str, Type)]) -> bool {
    if let Some((_, known)) = bound.iter_mut().find(|(name, _)| *name == parameter.name()) {
        return known.join(given).map(|joined| *known = joined).is_some();
    }
    match (parameter, given) {
        (Type::Generic(name, parts), Type::Generic(other, given)) => {
            name == other && parts.iter().zip(&**given).all(|(one, given)| bind(one, given, bound))
        }
        _ => parameter.join(given).is_some(),
    }
}

fn substitute(pattern: &Type, bound: &[(&str, Type)]) -> Type {
    match pattern {
        Type::Generic(name, parts) => {
            Type::generic(name, parts.iter().map(|part| substitute(part, bound)).collect())
        }
        _ => bound
            .iter()
            .find(|(name, _)| *name == pattern.name())
            .map_or(pattern, |(_, known)| known)
            .clone(),
    }
}
