//! Functions that JavaScript may call with a varying number of arguments, which `#[napi]` cannot
//! declare. Reading an argument costs far less than reading an element of an array.

use std::ptr;

use napi::bindgen_prelude::{FromNapiValue, ToNapiValue, Unknown};
use napi::{Env, Error, JsError, Result, check_status, sys};

use crate::operation::Call;
use crate::outcome::Lazy;

/// `spread` in `ts/arguments.ts` stays below this.
const MAX_ARGUMENTS: usize = 40;

/// What such a function does.
pub(crate) type Body = fn(Arguments<'_>) -> Result<Call<Lazy>>;

/// The arguments of the current call that were not taken yet.
pub(crate) struct Arguments<'a> {
    env: sys::napi_env,
    rest: &'a [sys::napi_value],
}

impl Arguments<'_> {
    pub(crate) fn len(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn take<T: FromNapiValue>(&mut self) -> Result<T> {
        let next = self.rest.split_off_first();
        let next = next.ok_or_else(|| Error::from_reason("too few arguments"))?;
        // SAFETY: it is an argument of the current call, which is one of `env`.
        unsafe { T::from_napi_value(self.env, *next) }
    }

    /// Whether the next argument is an array.
    pub(crate) fn has_array(&self) -> Result<bool> {
        let Some(next) = self.rest.first() else { return Ok(false) };
        let mut is_array = false;
        // SAFETY: as in `take`.
        check_status!(unsafe { sys::napi_is_array(self.env, *next, &mut is_array) })?;
        Ok(is_array)
    }
}

pub(crate) fn function<'e>(env: &'e Env, name: &str, body: &'static Body) -> Result<Unknown<'e>> {
    let data = ptr::from_ref(body).cast_mut().cast();
    let mut function = ptr::null_mut();
    // SAFETY: `env` is the current environment, and the name comes with its length. `data` is what
    // `run` expects.
    unsafe {
        check_status!(sys::napi_create_function(
            env.raw(),
            name.as_ptr().cast(),
            name.len().cast_signed(),
            Some(callback),
            data,
            &mut function,
        ))?;
        Ok(Unknown::from_raw_unchecked(env.raw(), function))
    }
}

unsafe extern "C" fn callback(
    env: sys::napi_env,
    info: sys::napi_callback_info,
) -> sys::napi_value {
    // SAFETY: Node.js has passed both, for a call of a `function`.
    unsafe {
        run(env, info).unwrap_or_else(|error| {
            JsError::from(error).throw_into(env);
            ptr::null_mut()
        })
    }
}

/// # Safety
/// `info` must describe the current call of a [`function`] in `env`.
unsafe fn run(env: sys::napi_env, info: sys::napi_callback_info) -> Result<sys::napi_value> {
    let mut all = [ptr::null_mut(); MAX_ARGUMENTS];
    let mut count = all.len();
    let mut data = ptr::null_mut();
    // SAFETY: `all` has room for `count` values. Afterwards `count` is the number that were passed.
    check_status!(unsafe {
        sys::napi_get_cb_info(env, info, &mut count, all.as_mut_ptr(), ptr::null_mut(), &mut data)
    })?;
    let rest = all.get(..count).ok_or_else(|| Error::from_reason("too many arguments"))?;
    // SAFETY: `function` has made `data` from a `&'static Body`.
    let body = unsafe { *data.cast::<Body>() };
    let call = body(Arguments { env, rest })?;
    // SAFETY: `env` is the current environment.
    unsafe { Call::to_napi_value(env, call) }
}
