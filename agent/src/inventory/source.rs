//! The session database that x2goserver uses at the moment.

use std::path::PathBuf;
use std::time::Instant;

use proto::SessionId;

use super::backend::{Backend, BackendError};
use super::postgres::{PostgresAccess, PostgresDatabase, PostgresError};
use super::reading::Reading;
use super::sqlite::{DatabaseError, SessionDatabase};

/// Reads the SQLite or PostgreSQL database. Follows x2goserver when it changes to the other one.
#[derive(Debug)]
pub(super) struct SessionSource {
    sqlite: SessionDatabase,
    /// x2goserver's settings, which select the database. Without them, it is always SQLite.
    pub(super) settings: Option<(PathBuf, PostgresAccess)>,
    postgres: Option<PostgresDatabase>,
    /// The sessions that an earlier agent process has found here.
    earlier: Vec<SessionId>,
}

/// Why the sessions can't be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error(transparent)]
    Backend(#[from] BackendError),
    #[error("the session database {} can't be read", path.display())]
    Sqlite {
        path: PathBuf,
        source: DatabaseError,
    },
    #[error(transparent)]
    Postgres(#[from] PostgresError),
}

impl SessionSource {
    pub(super) fn new(database: SessionDatabase, earlier: Vec<SessionId>) -> Self {
        Self {
            sqlite: database,
            settings: None,
            postgres: None,
            earlier,
        }
    }

    /// Returns the sessions if they have changed, and after x2goserver has changed to the other database.
    /// After an error, reads them again, unless the SQLite database still has the same invalid content.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        is_requested: bool,
    ) -> Result<Option<Reading>, SourceError> {
        let Some((settings, access)) = &self.settings else {
            return self.poll_sqlite(now);
        };
        match Backend::read(settings) {
            Ok(Backend::Sqlite) => {
                self.postgres = None;
                self.poll_sqlite(now)
            }
            Ok(Backend::Postgres(server)) => {
                self.sqlite.forget();
                let database = match self.postgres.take() {
                    Some(known) if *known.server() == server => known,
                    _ => PostgresDatabase::new(server, access.clone()).with_earlier(&self.earlier),
                };
                let database = self.postgres.insert(database);
                Ok(database.poll(now, is_requested)?)
            }
            Err(error) => {
                self.sqlite.forget();
                self.postgres = None;
                Err(error.into())
            }
        }
    }

    fn poll_sqlite(&mut self, now: Instant) -> Result<Option<Reading>, SourceError> {
        self.sqlite.poll(now).map_err(|source| SourceError::Sqlite {
            path: self.sqlite.path().to_owned(),
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use proto::NodeId;
    use tokio::runtime::Handle;
    use tokio::time::Instant;

    use super::{PostgresAccess, SessionDatabase, SessionSource, SourceError};

    #[tokio::test]
    async fn changed_settings_have_an_effect_on_the_next_poll() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name);
        let node = NodeId::parse("s1").unwrap();
        let database = SessionDatabase::new(path("missing"));
        let mut source = SessionSource::new(database, Vec::new());
        let access = PostgresAccess {
            node,
            password_file: path("password"),
            runtime: Handle::current(),
        };
        source.settings = Some((path("sql"), access));
        let now = Instant::now().into_std();
        let mut error_with = |settings: &str| {
            std::fs::write(path("sql"), settings).unwrap();
            source.poll(now, false).unwrap_err()
        };
        let error = error_with("backend=sqlite\n");
        assert!(matches!(error, SourceError::Sqlite { .. }), "{error:?}");
        let error = error_with("backend=mysql\n");
        assert!(matches!(error, SourceError::Backend(_)), "{error:?}");
    }
}
