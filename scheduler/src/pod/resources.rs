//! Resource names and sums of amounts. All amounts are in thousandths.
use std::collections::BTreeMap;

/// The name of a resource. The frequent resources have variants, so filters and scores compare no
/// names for them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    Pods,
    Cpu,
    Memory,
    Other(Box<str>),
}

impl Resource {
    pub(crate) fn named(name: &str) -> Self {
        let known =
            [Self::Pods, Self::Cpu, Self::Memory].into_iter().find(|known| known.name() == name);
        known.unwrap_or_else(|| Self::Other(name.into()))
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Pods => "pods",
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::Other(name) => name,
        }
    }
}

/// Amounts by resource. Sums need 128 bits, because one amount can fill 64 bits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resources {
    pods: i128,
    cpu: i128,
    memory: i128,
    /// The amounts of all other resources. Zeros are left out, so that equal amounts compare as
    /// equal.
    other: BTreeMap<Box<str>, i128>,
}

impl Resources {
    pub(crate) fn of<'a>(amounts: impl Iterator<Item = (&'a str, i64)>) -> Self {
        let mut all = Self::default();
        for (name, amount) in amounts.filter(|(_, amount)| *amount > 0) {
            *match Resource::named(name) {
                Resource::Pods => &mut all.pods,
                Resource::Cpu => &mut all.cpu,
                Resource::Memory => &mut all.memory,
                Resource::Other(name) => all.other.entry(name).or_default(),
            } = amount.into();
        }
        all
    }

    #[inline]
    pub(crate) fn get(&self, resource: &Resource) -> i128 {
        match resource {
            Resource::Pods => self.pods,
            Resource::Cpu => self.cpu,
            Resource::Memory => self.memory,
            Resource::Other(name) => self.other.get(name).copied().unwrap_or(0),
        }
    }

    /// Adds `more` if `sign` is 1, and subtracts it if `sign` is -1.
    pub(crate) fn add(&mut self, more: &Self, sign: i64) {
        let sign = i128::from(sign);
        self.pods += sign * more.pods;
        self.cpu += sign * more.cpu;
        self.memory += sign * more.memory;
        for (name, amount) in &more.other {
            let sum = self.other.remove(name).unwrap_or(0) + sign * amount;
            if sum != 0 {
                self.other.insert(name.clone(), sum);
            }
        }
    }

    pub(crate) fn has_negative(&self) -> bool {
        self.pods.min(self.cpu).min(self.memory) < 0 || self.other.values().any(|sum| *sum < 0)
    }

    pub(crate) fn non_zero(&self) -> impl Iterator<Item = (Resource, i128)> {
        let other =
            self.other.iter().map(|(name, amount)| (Resource::Other(name.clone()), *amount));
        let frequent = [
            (Resource::Pods, self.pods),
            (Resource::Cpu, self.cpu),
            (Resource::Memory, self.memory),
        ];
        frequent.into_iter().filter(|(_, amount)| *amount != 0).chain(other)
    }
}
