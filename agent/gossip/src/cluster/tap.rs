//! Connects chitchat with the transport. Exchanges are started only with our contacts.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use chitchat::ChitchatMessage;
use chitchat::transport::{Socket, Transport};
use tokio::sync::watch;

use super::answered::Answered;
use super::contacts::Contacts;
use super::shared::Shared;

/// The transport that chitchat gets.
pub(super) struct Tap {
    pub(super) shared: Shared,
    pub(super) contacts: watch::Receiver<Contacts>,
}

#[async_trait]
impl Transport for Tap {
    async fn open(&self, listen_addr: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let filter = Arc::clone(&self.shared.filter);
        Ok(Box::new(TappedSocket {
            socket: self.shared.transport.open(listen_addr, filter),
            contacts: self.contacts.clone(),
            answered: self.shared.answered.clone(),
        }))
    }
}

struct TappedSocket {
    socket: Box<dyn Socket>,
    contacts: watch::Receiver<Contacts>,
    answered: Answered,
}

#[async_trait]
impl Socket for TappedSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let starts_exchange = matches!(message, ChitchatMessage::Syn { .. });
        let recipient = if starts_exchange {
            self.contacts.borrow().recipient(to)
        } else {
            Some(to)
        };
        match recipient {
            Some(to) => self.socket.send(to, message).await,
            None => Ok(()),
        }
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        let (from, message) = self.socket.recv().await?;
        if matches!(message, ChitchatMessage::SynAck { .. }) {
            self.answered.add(from);
        }
        Ok((from, message))
    }
}
