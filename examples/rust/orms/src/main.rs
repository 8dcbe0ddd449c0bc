//! sqlx, SeaORM, Diesel and rusqlite each add a row to a replicated file, and a second node reads them.

use diesel::prelude::*;
use quorumlite::{Config, Consistency, Node, ReadOptions};
use sea_orm::{ActiveModelTrait, ActiveValue};

diesel::table! { visit(id) { id -> Integer, library -> Text } }

mod entity {
    use sea_orm::entity::prelude::*;

    #[derive(Clone, Debug, PartialEq, DeriveEntityModel, serde::Deserialize)]
    #[sea_orm(table_name = "visit")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub id: i32,
        pub library: String,
    }

    #[derive(Clone, Copy, Debug, EnumIter, DeriveRelation)]
    pub enum Relation {}

    impl ActiveModelBehavior for ActiveModel {}
}

const ADDRESS: &str = "127.0.0.1:7011";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The only line that the application needs. Under `quorumlite run`, it is `replicate("app.db")`.
    quorumlite::replicate_with(["app.db"], |config| config.listen(ADDRESS))?;

    let pool = sqlx::SqlitePool::connect("sqlite://app.db?mode=rwc").await?;
    sqlx::query("CREATE TABLE visit(id INTEGER PRIMARY KEY, library TEXT NOT NULL)").execute(&pool).await?;
    sqlx::query("INSERT INTO visit(library) VALUES ('sqlx')").execute(&pool).await?;

    let orm = sea_orm::Database::connect("sqlite://app.db").await?;
    let library = ActiveValue::Set("SeaORM".to_owned());
    entity::ActiveModel { library, ..Default::default() }.insert(&orm).await?;

    let mut connection = SqliteConnection::establish("app.db")?;
    diesel::insert_into(visit::table).values(visit::library.eq("Diesel")).execute(&mut connection)?;

    rusqlite::Connection::open("app.db")?.execute("INSERT INTO visit(library) VALUES ('rusqlite')", ())?;

    let replica = Node::open(Config::new("replica").listen("127.0.0.1:7012").join([ADDRESS])).await?;
    let latest = ReadOptions { consistency: Some(Consistency::Linearizable), ..Default::default() };
    let rows = replica.query_with("SELECT * FROM visit".into(), latest).await?;
    for visit in rows.deserialize::<entity::Model>()? {
        println!("{} {}", visit.id, visit.library);
    }
    Ok(())
}
