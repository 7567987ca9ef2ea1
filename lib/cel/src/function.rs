//! Functions and libraries that expressions can call.
use crate::error::Error;
use crate::meter::Meter;
use crate::value::Value;

/// Functions, and the methods of the [`crate::Opaque`] values that belong to them.
#[derive(Debug)]
pub struct Library {
    pub functions: &'static [Function],
    /// The name of each method, and the number of its arguments without the receiver.
    pub methods: &'static [(&'static str, usize)],
}

/// A function for one name and number of arguments. It checks the types of its arguments itself.
#[derive(Debug)]
pub struct Function {
    pub(crate) name: &'static str,
    pub(crate) is_member: bool,
    /// Without the receiver.
    pub(crate) arguments: usize,
    pub(crate) body: Body,
}

/// Gets the receiver, if any, and then the arguments. The call has been charged 1, and 1 for each
/// ten bytes of its strings. The body charges any further work.
pub(crate) type Body = for<'a> fn(&[Value<'a>], &mut Meter) -> Result<Value<'a>, Error>;

impl Function {
    /// A function that is called as `name(a, b)`. The name may have dots.
    #[must_use]
    pub const fn global(name: &'static str, arguments: usize, body: Body) -> Self {
        Self { name, is_member: false, arguments, body }
    }

    /// A function that is called as `receiver.name(a, b)`.
    #[must_use]
    pub const fn member(name: &'static str, arguments: usize, body: Body) -> Self {
        Self { name, is_member: true, arguments, body }
    }
}
