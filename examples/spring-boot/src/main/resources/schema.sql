CREATE TABLE IF NOT EXISTS stock (
    item VARCHAR(100) PRIMARY KEY,
    remaining INT NOT NULL,
    token BIGINT NOT NULL
) AS VALUES ('ticket', 100, 0);
