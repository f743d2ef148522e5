//! The RPC command `watch-members`: waits for a change, and returns the live members if the agent can vouch for them.

use core::time::Duration;

use swim_tokio::Member;
use tokio::time::timeout;

use crate::rpc::messages::member_value;
use crate::rpc::msgpack::Value;
use crate::rpc::select::Expressions;
use crate::rpc::session::{Session, SessionError};

impl Session {
    pub(super) async fn watch_members(&mut self, seq: u64) -> Result<(), SessionError> {
        let mut body = self.fields(&["Tags", "Status", "Name", "Value", "Alone"]).await?;
        let tags = body.text_map("Tags")?;
        let status = body.text("Status")?;
        let name = body.text("Name")?;
        let key = body.text("Value")?;
        let trusts_alone = body.flag("Alone")?;
        let cluster = &self.agent.cluster;
        let watch = self.watch.get_or_insert_with(|| Box::new(cluster.watch().without_leaving()));
        let _unchanged = timeout(WAIT_MAX, watch.changed()).await;
        // Readiness may come with more members, so look before and after the list is taken.
        let mut doubt = self.agent.doubt(trusts_alone).await;
        let _current = timeout(Duration::ZERO, watch.changed()).await;
        let members = if status.is_empty() { watch.members().to_vec() } else { cluster.members() };
        if doubt.is_none() {
            doubt = self.agent.doubt(trusts_alone).await;
        }

        let add = move |list: &mut Vec<_>, member: &Member| {
            let value = member.value(&key).map_or(Value::Nil, |value| Value::Bytes(value.to_vec()));
            list.push(Value::map([("Member", member_value(member)), ("Value", value)]));
        };

        let members = if doubt.is_some() { Vec::new() } else { members };
        let (error, members) =
            match (Expressions { tags, status, name, whole: false }).select(members, Vec::new(), add).await {
                Ok(members) => (String::new(), members),
                Err(error) => (format!("bad filter: {error}"), Vec::new()),
            };

        let wire = Value::text(self.agent.wire_name());
        let body =
            [("Doubt", Value::text(doubt.unwrap_or_default())), ("Members", Value::List(members)), ("Wire", wire)];
        self.reply(seq, &error, Some(Value::map(body))).await
    }
}

/// A doubt may come or go without a change of the list.
const WAIT_MAX: Duration = Duration::from_secs(1);
