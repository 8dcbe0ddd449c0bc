//! [`FlatArray`]: makes a JavaScript array in one Node-API call.
//!
//! Setting an element or a property through Node-API costs more than a value of a row does. So a
//! result is passed as the arguments of a function that returns them, and `ts/rows.ts` shapes it.

use std::ptr;

use napi::bindgen_prelude::{FunctionRef, ToNapiValue};
use napi::{Env, JsValue, Result, check_status, sys};

/// The environment's instance data.
struct Collect(FunctionRef<(), ()>);

/// The elements are live until the current native call returns. They must fit on the stack.
pub(crate) struct FlatArray<'e> {
    env: &'e Env,
    elements: Vec<sys::napi_value>,
}

impl<'e> FlatArray<'e> {
    pub(crate) fn new(env: &'e Env) -> Self {
        FlatArray { env, elements: Vec::with_capacity(32) }
    }

    pub(crate) fn push<T: ToNapiValue>(&mut self, element: T) -> Result<()> {
        // SAFETY: `env` is the current environment.
        self.elements.push(unsafe { T::to_napi_value(self.env.raw(), element)? });
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<sys::napi_value> {
        let FlatArray { env, elements } = self;
        let Some(Collect(collect)) = env.get_instance_data::<Collect>()? else {
            env.set_instance_data(Collect(env.run_script("(...all) => all")?), (), |_| {})?;
            return FlatArray { env, elements }.finish();
        };
        let collect = collect.borrow_back(env)?.raw();
        let count = elements.len();
        let first = elements.as_ptr();
        let mut array = ptr::null_mut();
        // SAFETY: all are live values of this environment, and `first` points to `count` of them.
        // An arrow function ignores its receiver.
        check_status!(unsafe {
            sys::napi_call_function(env.raw(), collect, collect, count, first, &mut array)
        })?;
        Ok(array)
    }
}
