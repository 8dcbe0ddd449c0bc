//! A client's reads, which are repeated after a takeover.

use quorumlite_base::boxed::Boxed;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};

use super::RemoteNode;
use crate::local::ReadOptions;
use crate::row_stream::RowStream;

impl RemoteNode {
    pub(crate) fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> Boxed<'_, Result<Rows>> {
        todo!()
    }

    pub(crate) fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> Boxed<'_, Result<RowStream>> {
        todo!()
    }

    pub(crate) fn try_query(
        &self,
        statement: &Statement,
        options: &ReadOptions,
        may_block: bool,
    ) -> Result<Option<Rows>> {
        todo!()
    }
}
