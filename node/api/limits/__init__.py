"""Operations on money, quota, holds and the life of sessions."""
